package install

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

// TestGoInstall uses the module at its usual path, for which git reads a local repository. Other modules
// come from the files that this machine has downloaded, so the module cache gets nothing from that repository.
func TestGoInstall(t *testing.T) {
	needs(t, "git")
	commit(t)
	output(t, command("go", "-C", root, "mod", "download"))
	downloads := filepath.Join(strings.TrimSpace(output(t, command("go", "env", "GOMODCACHE"))), "cache", "download")
	home := t.TempDir()
	goIn := func(dir string, args ...string) *exec.Cmd {
		cmd := command("go", args...)
		cmd.Dir = dir
		cmd.Env = append(cmd.Env, "GOBIN="+home, "GOMODCACHE="+filepath.Join(home, "modules"),
			"GOPROXY=file://"+downloads, "GONOPROXY="+module, "GOSUMDB=off", "GIT_ALLOW_PROTOCOL=file", "GIT_CONFIG_COUNT=1",
			"GIT_CONFIG_KEY_0=url.file://"+filepath.Join(shared, "coordd.git")+".insteadOf", "GIT_CONFIG_VALUE_0=https://"+module,
			// Other modules are built like in make dist, so they are in the build cache. Ours compiles faster without inlining.
			"CGO_ENABLED=0", "GOFLAGS=-modcacherw -trimpath -buildvcs=false -ldflags=-s -gcflags=all=-dwarf=false '-gcflags="+module+"/...=-l -dwarf=false'")
		return cmd
	}

	t.Run("program", func(t *testing.T) {
		output(t, goIn(home, "install", module+"/cmd/coordd@latest"))
		coordd := func(args ...string) *exec.Cmd { return command(filepath.Join(home, "coordd"), args...) }
		checkVersion(t, coordd("--version"))
		a := reserve(t)
		for i := range 3 {
			start(t, coordd("--name", fmt.Sprint("m", i+1), "--data-dir", t.TempDir(), "--join", a.join(), "--expect", "3",
				"--listen-peer-urls", "http://"+a.peers[i], "--listen-client-urls", "http://"+a.clients[i]))
		}
		checkService(t, a, coordd)
	})

	t.Run("embedding", func(t *testing.T) {
		dir := t.TempDir()
		must.OK(t, os.WriteFile(filepath.Join(dir, "main.go"), []byte(read(t, root, "examples/store/main.go")), 0o600))
		output(t, goIn(dir, "mod", "init", "example.com/store"))
		output(t, goIn(dir, "get", module+"/embed@latest"))
		if got := output(t, goIn(dir, "run", ".", "data")); got != "hello\n" {
			t.Errorf("the program has printed %q", got)
		}
	})
}
