package embed

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

func TestEachGroupedFieldHasItsEffect(t *testing.T) {
	eachGrouped(func(group, name string) {
		grouped, flat := NewTestConfig("d"), NewTestConfig("d")
		change(field(grouped, group, name))
		change(field(flat, name))
		if !reflect.DeepEqual(grouped.resolved(), flat.resolved()) {
			t.Errorf("%s.%s has another effect than %s", group, name, name)
		}
	})
}

func TestStartWithOptionGroups(t *testing.T) {
	cfg, dir := NewTestConfig(t.TempDir()), t.TempDir()
	cfg.MemberOptions.Dir = dir
	cfg.LimitOptions = LimitOptions{MaxTxnOps: 7, MaxRequestBytes: 1 << 20}
	n, err := Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	wantNoError(t, n.Close(), "Close")
	_, err = os.Stat(filepath.Join(dir, "member"))
	wantNoError(t, err, "the data directory")

	cfg.MaxTxnOps = 8
	if err := cfg.Validate(); err == nil || !strings.Contains(err.Error(), "Config.LimitOptions.MaxTxnOps") {
		t.Errorf("two values for one setting: %v", err)
	}
}
