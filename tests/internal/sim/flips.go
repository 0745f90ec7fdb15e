package sim

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/wal"
)

// flip damages the WAL of a member that is down, like a bad disk: a bit is inverted, or a write that was
// acknowledged is missing or has gone to another place. It checks that opening
// the WAL either fails with a clear error or recovers the same contents. If it fails, refuse checks
// the start of the member and then restores the undamaged WAL, as if the member had been replaced.
func (m *member) flip() {
	if m.stands() != belongs { // it may have no WAL yet, or no longer
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.up || m.opening {
		return
	}
	whole := m.mem
	damaged := whole.Kill()
	where, err := damageWAL(damaged, m.walDir(), m.rng)
	if err != nil {
		m.c.violate("sim: %v", err)
		return
	}
	m.c.count(func(s *Stats) { s.Flips++ })
	had, hadErr := recovered(whole, m.walDir())
	has, err := recovered(damaged, m.walDir())
	switch {
	case hadErr != nil:
		m.c.violate("cannot open the WAL of %s: %v", m.name, hadErr)
	case err == nil && !reflect.DeepEqual(had, has):
		m.c.violate("%s does not detect that %s: the WAL had entries after %v up to %v and the state %v, now it has entries after %v up to %v and the state %v",
			m.name, where, had.start, had.last(), had.hard, has.start, has.last(), has.hard)
	case err == nil:
		m.c.timeline.add(m.name, "%s, without effect", where)
		m.mem = damaged
	case !errors.Is(err, wal.ErrCorrupt) || !strings.Contains(err.Error(), m.walDir()):
		m.c.violate("%s refuses its WAL because %s, but the error does not name the corruption and the directory: %v", m.name, where, err)
	default:
		m.c.timeline.add(m.name, "%s: %v", where, err)
		m.refused = damaged
	}
}

// refuse checks that a member does not start with the WAL that flip has damaged. Only the goroutine
// that plays the faults calls it.
func (m *member) refuse() {
	m.mu.Lock()
	damaged, whole := m.refused, m.mem
	m.refused = nil
	if damaged == nil || m.up { // the end of another fault has started the member with its undamaged WAL
		m.mu.Unlock()
		return
	}
	m.mem = damaged
	m.mu.Unlock()
	err := m.start()
	if !errors.Is(err, wal.ErrCorrupt) {
		m.c.violate("%s starts with a corrupt WAL: %v", m.name, err)
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mem = whole
}

// damageWAL damages a WAL like a bad disk, and returns a description of what it did.
func damageWAL(fs *simfs.Mem, dir string, r *rand.Rand) (string, error) {
	w, err := readWAL(fs, dir)
	if err != nil {
		return "", err
	}
	return wrongs[r.IntN(len(wrongs))](w, r)
}

// wrongs are the ways in which a bad disk damages a WAL. Each returns the place of the damage.
var wrongs = []func(w *written, r *rand.Rand) (where string, err error){flipBit, loseWrite, misdirectWrite}

// flipBit inverts a bit.
func flipBit(w *written, r *rand.Rand) (string, error) {
	s, at := w.place(r, 0)
	return fmt.Sprintf("a bit of %s at offset %d is inverted", s.name, at), w.fs.write(s.name, []byte{s.data[at] ^ 1<<r.IntN(8)}, at)
}

// block is the size of the parts in which a disk writes.
const block = 4096

// loseWrite undoes the last write to a block, which the disk has acknowledged. It spares the end of
// the WAL: nobody can tell a lost write there from one that never happened.
func loseWrite(w *written, r *rand.Rand) (string, error) {
	s, at := w.place(r, w.unproven())
	end := min(at/block*block+block, len(s.data))
	return fmt.Sprintf("a write to %s at offset %d was lost", s.name, at), w.fs.write(s.name, make([]byte, end-at), at)
}

// misdirectWrite moves the last write to a block to another block.
func misdirectWrite(w *written, r *rand.Rand) (string, error) {
	s, at := w.place(r, w.unproven())
	end := min(at/block*block+block, len(s.data))
	other, to := w.place(r, w.unproven())
	to = to/block*block + at%block
	return fmt.Sprintf("a write to %s at offset %d went to %s at offset %d", s.name, at, other.name, to),
		errors.Join(w.fs.write(s.name, make([]byte, end-at), at), w.fs.write(other.name, s.data[at:end], to))
}

// written is what a WAL contains, without the unused space at the end of files.
type written struct {
	fs    memFS
	files []writtenFile
}

type writtenFile struct {
	name string
	data []byte
}

// readWAL reads a WAL.
func readWAL(fs *simfs.Mem, dir string) (*written, error) {
	w := &written{fs: memFS{fs}}
	names, err := fs.List(dir)
	if err != nil {
		return nil, err
	}
	slices.Sort(names)
	for _, name := range names {
		if strings.Contains(name, "held") { // not a part of the WAL, see CatchUp
			continue
		}
		data, err := readFile(fs, filepath.Join(dir, name))
		if err != nil {
			return nil, err
		}
		data = data[:min(len(data), len(strings.TrimRight(string(data), "\x00"))+100)] // and some of the unused space after it
		if len(data) > 100 {
			w.files = append(w.files, writtenFile{filepath.Join(dir, name), data})
		}
	}
	if len(w.files) == 0 {
		return nil, errors.New("the WAL is empty")
	}
	return w, nil
}

// unproven returns the size of the end of the last file whose loss does not show. The loss of a block shows if a
// record in a later block says that it had been durable. See "Records" in wal/README.md.
func (w *written) unproven() int {
	const sector, header = 512, 24
	data := w.files[len(w.files)-1].data
	proven := 0
	for at := sector; at+header < len(data) && data[at] != 0; {
		var content []byte // without the marks at the ends of sectors
		next := at
		read := func(n int) {
			for ; len(content) < n && next < len(data); next++ {
				if next%sector != sector-1 {
					content = append(content, data[next])
				}
			}
		}
		if read(header); len(content) < header {
			break
		}
		durable := 8 * int(binary.LittleEndian.Uint32(content[8:]))
		proven = max(proven, min(durable, at/block*block))
		read(header + int(binary.LittleEndian.Uint32(content[4:])) + 1)
		at = (next + 7) / 8 * 8
	}
	for proven > 0 && data[proven-1] == 0 { // the space after a record: if only that is lost, nothing has changed
		proven--
	}
	return len(data) - proven
}

// place draws a byte that was written, but not one of the last ones. If there are no others, it
// returns the first.
func (w *written) place(r *rand.Rand, last int) (writtenFile, int) {
	total := -last
	for _, f := range w.files {
		total += len(f.data)
	}
	at := r.IntN(max(total, 1))
	for _, f := range w.files {
		if at < len(f.data) {
			return f, at
		}
		at -= len(f.data)
	}
	return w.files[0], 0
}

// memFS is a file system on which parts of files are overwritten.
type memFS struct{ *simfs.Mem }

func (fs memFS) write(name string, data []byte, at int) error {
	f, err := fs.OpenReadWrite(name)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, int64(at))
	return errors.Join(err, f.Sync(), f.Close())
}

func readFile(fs *simfs.Mem, name string) ([]byte, error) {
	f, err := fs.Open(name)
	if err != nil {
		return nil, err
	}
	size, err := f.Size()
	data := make([]byte, size)
	if err == nil && size > 0 {
		_, err = f.ReadAt(data, 0)
	}
	return data, errors.Join(err, f.Close())
}

// walContents is what a WAL contains after recovery.
type walContents struct {
	start   wal.Position
	hard    string
	entries []string
}

func (k walContents) last() string {
	if len(k.entries) == 0 {
		return "none"
	}
	return k.entries[len(k.entries)-1]
}

// recovered opens a copy of a WAL and returns its contents.
func recovered(fs *simfs.Mem, dir string) (k walContents, err error) {
	log, rec, err := wal.Open(fs.Kill(), dir, wal.Options{})
	if err != nil {
		return k, err
	}
	k = walContents{start: rec.Start, hard: rec.HardState.String()}
	for _, e := range rec.Entries {
		k.entries = append(k.entries, e.String())
	}
	return k, log.Close()
}
