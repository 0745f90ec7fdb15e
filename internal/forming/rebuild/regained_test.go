package rebuild

import (
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/mvcc/backend"
)

// withGenerations returns users with the given generations of their credentials.
func withGenerations(t *testing.T, generations map[string]string) *auth.State {
	b := must.Get(backend.Open(filepath.Join(t.TempDir(), "db"), backend.Options{NoSync: true}))(t)
	defer b.Close()
	store := must.Get(auth.Open(b))(t)
	for user, generation := range generations {
		must.OK(t, store.AddUser(user, nil, true), store.BeginGeneration(user, generation))
	}
	return store.Current()
}
