package monitoring

import (
	"context"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/cluster"
)

func TestMain(m *testing.M) { cluster.Main(m) }

// limited returns the context of the test with a time limit that only a hanging call reaches.
func limited(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	return ctx
}
