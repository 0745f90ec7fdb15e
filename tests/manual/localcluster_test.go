package manual

import (
	"fmt"
	"testing"

	"github.com/coordd/coordd/internal/test/testport"
)

// The sections of the page build on each other.
func TestLocalCluster(t *testing.T) {
	t.Parallel()
	port := testport.Reserve(t, 22) // the members are ten ports apart
	all := fmt.Sprintf("127.0.0.1:%d,127.0.0.1:%d,127.0.0.1:%d", port, port+10, port+20)
	x := newTerminal(t, all,
		"coordd cluster --backup-url", fmt.Sprintf("coordd cluster --base-port %d --backup-url", port),
		"127.0.0.1:2379,127.0.0.1:22379,127.0.0.1:32379", all,
	)
	for _, s := range subsections(t, "docs/commands.md", "The local cluster", "sh", "console") {
		x.follow(s.blocks...)
	}
}
