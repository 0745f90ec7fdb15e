package snapshot

import (
	"io"
	"os"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestWriteIntoContainer(t *testing.T) {
	if !testenv.InsideMountNamespace(t) {
		return
	}
	outside := t.TempDir()
	inside := testenv.ContainerMount(t, outside) + outside
	for _, dir := range []string{outside, inside} {
		must.OK(t, os.WriteFile(dir+"/file", []byte("old"), 0o600), os.Symlink("file", dir+"/link"))
	}
	must.OK(t, Write(inside+"/link", func(w io.Writer) error {
		_, err := io.WriteString(w, "new")
		return err
	}))
	for dir, want := range map[string]string{outside: "old", inside: "new"} {
		if got := must.Get(os.ReadFile(dir + "/file"))(t); string(got) != want {
			t.Errorf("the file in %s has %q, want %q", dir, got, want)
		}
	}
}
