package backup

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// A member rotates earlier files only if its data continue them, also after it has overtaken their revision.
func TestOnlyOwnFilesAreDeleted(t *testing.T) {
	for name, x := range map[string]struct {
		ledger string // "current", "old", "none" as after an older release, or the contents
		data   Data
		kept   int
	}{
		"restart":                   {"current", Data{Revision: 42}, 0},
		"first origin":              {"current", Data{Origin: 7, Revision: 42}, 0},
		"upgrade or rejoin":         {"none", Data{Revision: 42}, 0},
		"empty cluster":             {"none", Data{Origin: 7, Revision: 1}, 3},
		"restored":                  {"none", Data{Origin: 7, Revision: 1 << 50}, 3},
		"old copy":                  {"old", Data{Revision: 100}, 2},
		"old copy without a ledger": {"none", Data{Revision: 41}, 3},
		"forced new cluster":        {`{"origin":"6","files":["m1-c1-20000101T000000Z-42.db"]}`, Data{Origin: 7, Revision: 100}, 3},
		"damaged ledger":            {"{", Data{Revision: 42}, 3},
	} {
		t.Run(name, func(t *testing.T) {
			o, path := newOptions(t, t.TempDir()), filepath.Join(t.TempDir(), "ledger")
			synctest.Test(t, func(t *testing.T) {
				run := func(data Data, d time.Duration) {
					o.Data, o.Data.Ledger = data, path
					ctx, cancel := context.WithTimeout(t.Context(), d)
					defer cancel()
					if err := Run(ctx, o); err != nil {
						t.Fatal(err)
					}
				}
				run(Data{}, time.Minute)
				old, err := os.ReadFile(path)
				run(Data{}, 2*time.Hour)
				before := names(t, o.Dir)
				switch x.ledger {
				case "current":
				case "none":
					err = os.Remove(path)
				case "old":
					err = os.WriteFile(path, old, 0o600)
				default:
					err = os.WriteFile(path, []byte(x.ledger), 0o600)
				}
				if err != nil || len(before) != 3 {
					t.Fatal(before, err)
				}
				run(x.data, 250*time.Minute)
				x.data.Revision += 1000
				run(x.data, 250*time.Minute)
				if now := names(t, o.Dir); len(now) != x.kept+o.Keep || !slices.Equal(now[:x.kept], before[3-x.kept:]) {
					t.Errorf("%q became %q, want %d of them kept", before, now, x.kept)
				}
			})
		})
	}
}
