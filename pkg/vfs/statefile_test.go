package vfs_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/vfs"
)

// raw is any JSON text.
type raw struct{ json.RawMessage }

func (raw) Check() error { return nil }

// word is a value that must not be empty.
type word string

var errEmpty = errors.New("it is empty")

func (w word) Check() error {
	if w == "" {
		return errEmpty
	}
	return nil
}

// The files in testdata come from the encoders of released versions. The packages that own them
// check the same with their own types.
func TestReleasedFiles(t *testing.T) {
	for _, name := range []string{"founding", "standing", "takeover"} {
		from, to := filepath.Join("testdata", name), filepath.Join(t.TempDir(), name)
		v, found, err := vfs.ReadState[raw](vfs.OS(), from)
		if err != nil || !found {
			t.Fatalf("%s: found %v: %v", name, found, err)
		}
		err = vfs.WriteState(vfs.OS(), to, v)
		want, err1 := os.ReadFile(from)
		got, err2 := os.ReadFile(to)
		if err := errors.Join(err, err1, err2); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%q became %q: %v", want, got, err)
		}
	}
}

func TestDamage(t *testing.T) {
	valid, err := vfs.EncodeState(word("value"))
	if err != nil {
		t.Fatal(err)
	}
	check := func(data []byte, want error) {
		t.Helper()
		if v, err := vfs.DecodeState[word](data); v != "" || !errors.As(err, new(vfs.StateDamage)) || want != nil && !errors.Is(err, want) {
			t.Errorf("%q: got %q, %v", data, v, err)
		}
	}
	for bit := range 8 * len(valid) {
		data := slices.Clone(valid)
		data[bit/8] ^= 1 << (bit % 8)
		check(data, vfs.ErrStateChecksum)
	}
	for n := range len(valid) - 1 { // the end of the line is optional
		check(valid[:n], nil)
	}
	empty, _ := vfs.EncodeState(word(""))
	check(empty, errEmpty)
	number, _ := vfs.EncodeState(raw{[]byte("1")})
	check(number, nil)
}

func TestUnreadableIsNotMissing(t *testing.T) {
	disk := simfs.NewMem()
	if _, found, err := vfs.ReadState[word](disk, "/f"); found || err != nil {
		t.Fatalf("missing file: found %v: %v", found, err)
	}
	if err := vfs.WriteState(disk, "/f", word("a")); err != nil {
		t.Fatal(err)
	}
	for _, op := range []simfs.Op{simfs.OpOpen, simfs.OpRead} {
		plan := new(simfs.Plan)
		plan.Add(simfs.Fault{Op: op, Err: syscall.EIO})
		if _, _, err := vfs.ReadState[word](simfs.WithFaults(disk, plan), "/f"); !errors.Is(err, syscall.EIO) || errors.As(err, new(vfs.StateDamage)) {
			t.Errorf("operation %v: %v", op, err)
		}
	}
}

// Wherever WriteState fails, a power cut leaves the old or the new value. After success it leaves the new one.
func TestPowerCut(t *testing.T) {
	old, next := word(strings.Repeat("a", 3*vfs.SectorSize)), word(strings.Repeat("b", 2*vfs.SectorSize))
	for after, done := 0, false; !done; after++ {
		disk, plan := simfs.NewMem(), new(simfs.Plan)
		if err := vfs.WriteState(disk, "/f", old); err != nil {
			t.Fatal(err)
		}
		hits := plan.Add(simfs.Fault{Op: simfs.OpAny, After: after, Err: syscall.EIO})
		err := vfs.WriteState(simfs.WithFaults(disk, plan), "/f", next)
		if done = hits() == 0; done != (err == nil) {
			t.Fatalf("after %d operations and %d faults: %v", after, hits(), err)
		}
		for seed := range uint64(50) {
			got, _, err := vfs.ReadState[word](disk.Crash(rand.New(rand.NewPCG(seed, 0))), "/f")
			if err != nil || got != next && (done || got != old) {
				t.Fatalf("after %d operations, seed %d: got %.5q: %v", after, seed, got, err)
			}
		}
	}
}

// WriteState refuses a value that ReadState could not return.
func TestLimit(t *testing.T) {
	testenv.SkipLong(t)
	disk, largest := simfs.NewMem(), word(strings.Repeat("a", 16<<20-len("00000000 \"\"\n")))
	if err := vfs.WriteState(disk, "/f", largest); err != nil {
		t.Fatal(err)
	}
	if err := vfs.WriteState(disk, "/f", largest+"a"); err == nil {
		t.Error("a value above the limit was written")
	}
	if got, _, err := vfs.ReadState[word](disk, "/f"); got != largest {
		t.Errorf("got %d bytes: %v", len(got), err)
	}
}
