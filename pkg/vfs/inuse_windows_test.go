package vfs

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/internal/test/must"
)

func TestRenameWaitsForOtherPrograms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, to := prepare(t, before)
		scanner := must.Get(os.Open(from))(t)
		time.AfterFunc(renameLimit*3/2, func() { _ = scanner.Close() })
		if Rename(from, to) == nil {
			t.Fatal("Rename has not given up at its limit")
		}
		must.OK(t, Rename(from, to))
		expect(t, to, after)
	})
}
