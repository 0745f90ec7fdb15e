package offline

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// tarNamed returns a tar file in which each file contains its name. A name that ends with @ is a symbolic link.
func tarNamed(names ...string) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, name := range names {
		if link, ok := strings.CutSuffix(name, "@"); ok {
			must.Value(0, w.WriteHeader(&tar.Header{Name: link, Typeflag: tar.TypeSymlink, Linkname: "elsewhere"}))
			continue
		}
		must.Value(0, w.WriteHeader(&tar.Header{Name: name, Size: int64(len(name))}))
		must.Value(w.Write([]byte(name)))
	}
	must.Value(0, w.Close())
	return b.Bytes()
}

func zipNamed(names ...string) []byte {
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	for _, name := range names {
		must.Value(must.Value(w.Create(name)).Write([]byte(name)))
	}
	must.Value(0, w.Close())
	return b.Bytes()
}

// unpackMember returns all that unpackSource writes, as PLACE=CONTENT, and expects that nothing remains.
func unpackMember(t *testing.T, file []byte, free int64) (files []string, err error) {
	path, temp := filepath.Join(t.TempDir(), "backup"), t.TempDir()
	must.OK(t, os.WriteFile(path, file, 0o600))
	defer func() {
		if left := must.Value(os.ReadDir(temp)); len(left) > 0 {
			t.Errorf("left: %v", left)
		}
	}()
	o := unpackOptions{Dir: temp, Free: func(string) (int64, error) { return free, nil }, Progress: func(_, _ int64) {}}
	plain, remove, err := unpackSource(t.Context(), path, o)
	if err != nil {
		return nil, err
	}
	defer remove()
	err = fs.WalkDir(os.DirFS(plain), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			files = append(files, name+"="+string(must.Value(os.ReadFile(filepath.Join(plain, name)))))
		}
		return err
	})
	return files, err
}

func TestMemberDirectory(t *testing.T) {
	for name, c := range map[string]struct {
		db, wal string
		others  []string
	}{
		"data directory": {"d/member/snap/db", "d/member/wal/1.wal", []string{"d/notes"}},
		"absolute":       {"/var/d/member/snap/db", "/var/d/member/wal/1.wal", nil},
		"above":          {"../../member/snap/db", "../../member/wal/1.wal", nil},
		"from within":    {"./snap/db", "./wal/1.wal", nil},
		"backslashes":    {`d\member\snap\db`, `d\member\wal\1.wal`, nil},
		"kept files":     {"member.before-x/snap/db", "member.before-x/wal/1.wal", nil},
		"beside them":    {"member/snap/db", "member/wal/1.wal", []string{"member.old/snap/db", "member.old/wal/1.wal"}},
		"separate WAL":   {"d/member/snap/db", "fast/1.wal", []string{"fast/member.before-x/1.wal"}},
		"from macOS":     {"member/snap/db", "member/wal/1.wal", []string{"__MACOSX/member/wal/._1.wal", "member/._snap"}},
	} {
		names := append([]string{c.wal, c.db}, c.others...)
		want := []string{"member/snap/db=" + c.db, "member/wal/1.wal=" + c.wal}
		for i, file := range [][]byte{gz(tarNamed(names...)), zipNamed(names...), zipOf(zst(tarNamed(names...)))} {
			if got, err := unpackMember(t, file, 1<<30); err != nil || !slices.Equal(got, want) {
				t.Errorf("%s, file %d: got %q, %v", name, i, got, err)
			}
		}
	}
	got, err := unpackMember(t, tarNamed("member/pair", "member/snap/db", "member/wal@"), 1<<30)
	if want := []string{"member/pair=member/pair", "member/snap/db=member/snap/db"}; !slices.Equal(got, want) {
		t.Errorf("with a link to the WAL: got %q, %v", got, err)
	}
}

// GNU tar stores a file that is named twice, as by find, as a hard link to itself.
func TestFileThatTarWasGivenTwice(t *testing.T) {
	withLinkTo := func(target string) []byte {
		const trailer = 1024
		first := tarNamed("./member/snap/db")
		b := bytes.NewBuffer(first[:len(first)-trailer])
		w := tar.NewWriter(b)
		must.OK(t, w.WriteHeader(&tar.Header{Name: "member/snap/db", Typeflag: tar.TypeLink, Linkname: target}))
		must.OK(t, w.Close())
		return b.Bytes()
	}
	got, err := unpackMember(t, withLinkTo("./member/snap/db"), 1<<30)
	if want := []string{"member/snap/db=./member/snap/db"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v", got, err)
	}
	if _, err := unpackMember(t, withLinkTo("other"), 1<<30); err == nil {
		t.Error("a link to another file was accepted")
	}
}

func TestRefusedDirectories(t *testing.T) {
	testenv.SkipLong(t)
	whole := gz(tarNamed("member/snap/db", "member/wal/1.wal"))
	var many []string
	for i := range maxFiles + 1 {
		many = append(many, fmt.Sprint(i))
	}
	for want, file := range map[string][]byte{
		"several members":       tarNamed("a/member/snap/db", "b/member/wal/1.wal"),
		"is a link":             tarNamed("member/snap/db", "member/wal/1.wal", "member/wal/2.wal@"),
		"twice":                 tarNamed("member/snap/db", "./member/snap/db"),
		"incomplete or damaged": whole[:len(whole)-20],
		"more than":             tarNamed(many...),
		"contains no snapshot":  tarNamed("notes"),
	} {
		if _, err := unpackMember(t, file, 1<<30); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v", want, err)
		}
	}
	if _, err := unpackMember(t, whole, 1000); !errors.As(err, new(*unpackSpaceError)) {
		t.Errorf("on a full disk: %v", err)
	}
}
