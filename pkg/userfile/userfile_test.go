package userfile

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
)

func TestLimitIsExact(t *testing.T) {
	const limit = 9 << 10
	data := make([]byte, limit+1)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	for _, wrap := range []func(io.Reader) io.Reader{iotest.OneByteReader, iotest.HalfReader, iotest.DataErrReader} {
		for _, size := range []int{0, 1, 2 << 10, limit} {
			got, err := ReadAll(wrap(bytes.NewReader(data[:size])), limit)
			if err != nil || got == nil || !bytes.Equal(got, data[:size]) {
				t.Errorf("%d bytes: got %d and %v", size, len(got), err)
			}
		}
		got, err := ReadAll(wrap(bytes.NewReader(data)), limit)
		if got != nil || !errors.Is(err, ErrTooLarge) || !strings.Contains(err.Error(), "9 KiB") {
			t.Errorf("one byte too many: got %d bytes and %v", len(got), err)
		}
	}
}

func TestErrorsNameTheFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	check := func(want error, text string) {
		t.Helper()
		_, err := Read(path)
		of, ok := errors.AsType[*fs.PathError](err)
		if !ok || of.Path != path || !errors.Is(err, want) || !strings.Contains(err.Error(), text) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	check(fs.ErrNotExist, "")
	if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, maxBytes+1)); err != nil {
		t.Fatal(err)
	}
	check(ErrTooLarge, "64 MiB")
}
