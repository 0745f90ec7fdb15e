package server

import (
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/lease"
	"github.com/coordd/coordd/mvcc/backend"
)

func TestListedIDsAreBounded(t *testing.T) {
	b, err := backend.Open(filepath.Join(t.TempDir(), "db"), backend.Options{})
	must.OK(t, err)
	defer b.Close()
	table, err := lease.Open(b)
	must.OK(t, err)
	for id := range lease.ID(maxListedIDs + 2) {
		_, err := table.Grant(id+1, 60, lease.Details{Owner: "a", Implicit: id == 0})
		must.OK(t, err)
	}
	if ids := listedIDs(table, "a"); len(ids) != maxListedIDs || ids[0] != 2 {
		t.Errorf("%d ids from %d on", len(ids), ids[0])
	}
}
