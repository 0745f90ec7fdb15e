//go:build unix

package secret

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func TestEditKeepsTheRestOfTheFile(t *testing.T) {
	file, link := filepath.Join(t.TempDir(), "file"), filepath.Join(t.TempDir(), "link")
	old := strings.ToUpper(strings.TrimSpace(string(New())))
	check(os.WriteFile(file, []byte("\ufeff# shop\r\n "+old+"\r\n"+old+" # again"), 0o600))
	check(os.Chmod(file, 0o440))
	check(os.Symlink(file, link))
	owner := os.Getuid()
	if os.Chown(file, 4711, 4711) == nil {
		owner = 4711
	}
	ids := must.Value(AddSecret(link)).IDs()
	left := must.Value(RemoveSecret(link, ids[0]))
	want := "# shop\r\n # again\r\n" + strings.TrimSpace(string(left.Line(ids[1]))) + "\r\n"
	if got := string(must.Value(os.ReadFile(file))); got != want {
		t.Errorf("the file has %q, want %q", got, want)
	}
	if info := must.Value(os.Stat(file)); info.Mode() != 0o440 || int(info.Sys().(*syscall.Stat_t).Uid) != owner {
		t.Errorf("mode %v, %+v", info.Mode(), info.Sys())
	}
}

func TestFullFileStaysValid(t *testing.T) {
	testenv.SkipLong(t)
	file := filepath.Join(t.TempDir(), "file")
	_, err := NewSecret(file)
	for err == nil {
		_, err = AddSecret(file)
	}
	if n := len(must.Value(Open(file, nil)).Set().IDs()); n != 16 {
		t.Errorf("%d secrets", n)
	}
	if mode := must.Value(os.Stat(file)).Mode(); mode != 0o600 || !strings.Contains(err.Error(), "exceeds the limit") {
		t.Errorf("mode %v, error %v", mode, err)
	}
}

func proxyOrder() FolderOrder {
	return FolderOrder{
		Claim: Claim{Kind: KindProxy, User: "edge", Generation: "1", Expiry: time.Now().Add(time.Hour)},
		Set:   must.Value(Parse(New())), Hosts: []string{"edge"},
	}
}

// write writes the first n files of an order, and returns what the folder has then.
func write(dir string, o FolderOrder, n int) Folder {
	old := must.Value(ReadFile(dir))
	check(old.Check(o))
	next := must.Value(old.Renew(o))
	for _, name := range names[n:] {
		delete(next.files, name)
	}
	check(next.Write())
	return must.Value(ReadFile(dir))
}

func TestInterruptedWrites(t *testing.T) {
	for n := range len(names) + 1 {
		dir, o := filepath.Join(t.TempDir(), "new"), proxyOrder()
		write(dir, o, n)
		first := write(dir, o, len(names))
		renewed := write(dir, o, n)
		must.Value(renewed.TLS())
		o.Generation = "2"
		write(dir, o, n)
		last := write(dir, o, len(names))
		must.Value(last.TLS())
		for _, key := range []string{KeyFile, ServerKeyFile} {
			if !bytes.Equal(first.files[key], renewed.files[key]) || bytes.Equal(first.files[key], last.files[key]) {
				t.Errorf("after %d files: %s must change with the generation, and only then", n, key)
			}
			if mode := must.Value(os.Stat(filepath.Join(dir, key))).Mode(); mode != 0o600 {
				t.Errorf("%s has the mode %v", key, mode)
			}
		}
	}
}

func TestCheckProtectsOtherFiles(t *testing.T) {
	o := proxyOrder()
	for _, name := range names {
		if (Folder{files: map[string][]byte{name: []byte("precious")}}).Check(o) == nil {
			t.Errorf("a foreign %s is accepted", name)
		}
	}
	f := must.Value(Folder{}.Renew(o))
	user, kind, cluster := o, o, proxyOrder()
	check(f.Check(cluster)) // the same cluster, whose secret was lost
	user.User, kind.Kind, cluster.Generation = "other", KindUser, "2"
	if i := slices.IndexFunc([]FolderOrder{user, kind, cluster}, func(o FolderOrder) bool { return f.Check(o) == nil }); i >= 0 {
		t.Errorf("order %d is accepted", i)
	}
}

// In a change of the secret, the client's certificate moves at the first renewal, and the server's at the second.
func TestNewSecretBringsNewKeys(t *testing.T) {
	dir, o, next := t.TempDir(), proxyOrder(), New()
	before := write(dir, o, len(names))
	for _, step := range []struct {
		secrets []byte
		changes string
	}{{append(o.Set.Line(o.Set.String()), next...), KeyFile}, {next, ServerKeyFile}} {
		o.Set = must.Value(Parse(step.secrets))
		after := write(dir, o, len(names))
		for _, key := range []string{KeyFile, ServerKeyFile} {
			if kept := bytes.Equal(before.files[key], after.files[key]); kept == (key == step.changes) {
				t.Errorf("with %v, %s is kept: %t", o.Set, key, kept)
			}
		}
		before = after
	}
}
