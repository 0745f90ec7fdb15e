package embed_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// The test runs itself under strace, which also sees the calls of bbolt.
func TestTestConfigMakesNoFsync(t *testing.T) {
	testenv.SkipLong(t)
	const variable = "COORDD_TEST_TRACED"
	if mode := os.Getenv(variable); mode != "" {
		cfg := embed.NewTestConfig(filepath.Join(t.TempDir(), "data"))
		if mode == "durable" {
			cfg = embed.NewConfig()
			cfg.Dir = t.TempDir()
		}
		growAndDefragment(t, cfg)
		growAndDefragment(t, cfg)
		return
	}
	t.Parallel()
	strace := testenv.Debian(t, "strace", "strace")
	if out, err := exec.Command(strace, "true").CombinedOutput(); err != nil {
		testenv.Missing(t, "strace does not work here: %v: %s", err, out)
	}
	flushes := func(mode string) [][]byte {
		cmd := exec.CommandContext(t.Context(), strace, "-f", "-y", "-e", "trace=fsync,fdatasync",
			must.Get(os.Executable())(t), "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), variable+"="+mode)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return regexp.MustCompile(`(fsync|fdatasync)\(.*\n`).FindAll(out, -1)
	}
	if len(flushes("durable")) == 0 {
		t.Error("strace shows no fsync of a durable member")
	}
	if calls := flushes("test"); len(calls) > 0 {
		t.Errorf("the member has made these calls:\n%s", calls)
	}
}

// growAndDefragment starts a member, makes its data file grow, replaces that file, and stops the member.
func growAndDefragment(t *testing.T, cfg *embed.Config) {
	n := must.Get(embed.Start(t.Context(), cfg))(t)
	defer func() { must.OK(t, n.Close()) }()
	must.Get(n.Client().Put(t.Context(), "key", strings.Repeat("v", 1<<20)))(t)
	must.Get(services.NewMaintenanceClient(n.Conn()).Defragment(t.Context(), &rpcpb.DefragmentRequest{}))(t)
}
