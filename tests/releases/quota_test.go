package releases

import (
	"fmt"
	"testing"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// quotasOf returns the quotas of a member as lines. user is empty without authentication.
func quotasOf(t *testing.T, m *cluster.Member, user string) (lines []string) {
	t.Helper()
	var options []client.Option
	if user != "" {
		options = append(options, client.WithCredentials(user, password))
	}
	c := must.Get(client.New([]string{m.ClientURL}, options...))(t)
	defer c.Close()
	for _, q := range must.Get(c.Quotas(t.Context()))(t) {
		lines = append(lines, fmt.Sprintf("quota %q: %d of %d keys, at most %d bytes", q.Prefix, q.Keys, q.MaxKeys, q.MaxBytes))
	}
	return lines
}
