package wal

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raftcodec"
	"github.com/coordd/coordd/pkg/vfs"
)

// restOf returns the way to the rest of a log, or nil if Read finds no damage.
func restOf(t *testing.T, fs vfs.FS) func(index, term uint64) (*Recovered, error) {
	t.Helper()
	rec, err := Read(fs, testDir)
	if err == nil {
		return nil
	}
	damaged, ok := errors.AsType[*RestError](err)
	if rec != nil || !errors.Is(err, ErrCorrupt) || !ok {
		t.Fatalf("Read returns %v, %v", rec, err)
	}
	return damaged.Continuing
}

// written is a record of a history.
type written struct {
	seq      uint64
	off, end int64
	// after is an index whose entry this record makes known: its first one, or that of its reset. It may be 0.
	after uint64
}

// history is a log with hard states, overwrites and resets in several segments.
type history struct {
	fs      *simfs.Mem
	records []written
	final   model
	// positions has all that were ever in the log, including replaced ones.
	positions []Position
}

func newHistory(t *testing.T, rng *rand.Rand) *history {
	h := &history{fs: newFS(t)}
	l := create(t, h.fs, Options{SegmentBytes: minSegmentBytes})
	term := uint64(1)
	for range 24 {
		last := h.final.last().Index
		commit := h.final.hard.commit
		var after uint64
		switch kind := rng.IntN(12); {
		case kind == 0:
			term++
			pos := Position{Index: last + 1 + rng.Uint64N(3), Term: term}
			must.OK(t, l.Reset(pos, hard(term, 1, pos.Index)))
			h.final = model{start: pos, hard: hardState{term, 1, pos.Index}}
			h.positions = append(h.positions, pos)
			after = pos.Index
		case kind < 3 && commit < last:
			hs := hard(term, 2, commit+1+rng.Uint64N(last-commit))
			must.OK(t, l.Append(hs, nil, true))
			h.final = h.final.appended(nil, hs)
		default:
			after = last + 1
			if kind < 6 {
				term++
				after -= rng.Uint64N(last - commit + 1)
			}
			ents := entries(after, after+rng.Uint64N(3), term, rng.IntN(1200))
			must.OK(t, l.Append(nil, ents, true))
			h.final = h.final.appended(ents, nil)
			h.positions = append(h.positions, h.final.ents[len(h.final.ents)-len(ents):]...)
		}
		h.records = append(h.records, written{l.latest.Segment, l.latest.Offset, l.off, after})
	}
	must.OK(t, l.Close())
	return h
}

// check returns an error unless rec is the end of the final log, from a position on.
func (h *history) check(rec *Recovered, at Position) error {
	all := append([]Position{h.final.start}, h.final.ents...)
	// Only a committed position may be asked for, so a replaced one need not be noticed if its place is unreadable.
	if !slices.Contains(all, at) && (rec.Start.Index != at.Index || rec.Start.Term != 0) {
		return errors.New("the log does not have this position")
	}
	if rec.Start.Index > at.Index || rec.Start.Index < h.final.start.Index ||
		rec.Start.Index+uint64(len(rec.Entries)) != h.final.last().Index {
		return fmt.Errorf("got %d entries after %v, and the log ends at %v", len(rec.Entries), rec.Start, h.final.last())
	}
	skipped := int(rec.Start.Index - h.final.start.Index)
	for i, e := range rec.Entries {
		want := h.final.ents[skipped+i]
		data := entry(want.Index, want.Term, h.final.sizes[skipped+i]).Data
		if (Position{e.GetIndex(), e.GetTerm()}) != want || !bytes.Equal(e.Data, data) {
			return fmt.Errorf("got entry %d of term %d instead of %v", e.GetIndex(), e.GetTerm(), want)
		}
	}
	if rec.Meta != testMeta || rec.HardState.GetCommit() > h.final.hard.commit {
		return fmt.Errorf("got %v and %v", rec.Meta, rec.HardState)
	}
	return nil
}

// TestRestIsRightOrRefused damages each part of each record in turn, and asks for each position.
func TestRestIsRightOrRefused(t *testing.T) {
	testenv.SkipLong(t)
	testenv.SkipSequential(t)
	for seed := range uint64(4) {
		rng := rand.New(rand.NewPCG(seed, 0))
		h := newHistory(t, rng)
		flip := func(b []byte, off, end int64) { b[off+rng.Int64N(end-off)] ^= 1 << rng.IntN(8) }
		payload := func(b []byte, w written) { b[physicalEnd(w.off, recordHeader+1)-1] ^= 0x55 }
		sector := func(b []byte, w written) []byte { return b[w.off/sectorSize*sectorSize:][:sectorSize] }
		for _, harm := range []struct {
			name  string
			apply func(b []byte, w written)
		}{
			{"payload", payload},
			{"header", func(b []byte, w written) { flip(b, w.off, w.off+recordHeader) }},
			{"any bit", func(b []byte, w written) { flip(b, w.off, w.end) }},
			{"end", func(b []byte, w written) { clear(b[w.end-recordAlign : w.end]) }},
			{"zeroed sector", func(b []byte, w written) { clear(sector(b, w)) }},
			{"misplaced sector", func(b []byte, w written) { copy(sector(b, w), b[sectorSize:]) }},
			{"segment header", func(b []byte, _ written) { flip(b, 0, segmentHeader) }},
			{"several places", func(b []byte, w written) { payload(b, w); flip(b, segmentHeader, w.end) }},
		} {
			for i, w := range h.records {
				disk := h.fs.Kill()
				edit(t, disk, w.seq, func(b []byte) []byte { harm.apply(b, w); return b })
				continuing := restOf(t, disk)
				if continuing == nil {
					continue
				}
				for _, at := range h.positions {
					rec, err := continuing(at.Index, at.Term)
					later := func(o written) bool { return o.after != 0 && o.after <= at.Index }
					valid := at == h.final.start || slices.Contains(h.final.ents, at)
					if err == nil {
						err = h.check(rec, at)
					} else if harm.name != "payload" || !valid || !slices.ContainsFunc(h.records[i+1:], later) {
						continue
					}
					if err != nil {
						t.Fatalf("seed %d, %s of record %d, data file at %v: %v", seed, harm.name, i, at, err)
					}
				}
			}
		}
	}
}

// The damaged record has the entry at which the data file ends.
func TestRestBeginsAfterTheDataFile(t *testing.T) {
	for name, c := range map[string]struct {
		commit, term uint64
		want         bool
	}{
		"same term":               {1, 3, true},
		"later term":              {1, 2, false},
		"later term, committed":   {2, 2, true},
		"earlier term, committed": {2, 4, false},
	} {
		fs := newFS(t)
		l := create(t, fs, Options{SegmentBytes: minSegmentBytes})
		must.OK(t, l.Append(nil, entries(1, 2, 2, 20), true))
		must.OK(t, l.Append(hard(3, 1, c.commit), entries(3, 4, 3, 20), true), l.Close())
		edit(t, fs, 1, func(b []byte) []byte { b[segmentHeader+recordHeader] ^= 1; return b })
		if _, err := restOf(t, fs)(2, c.term); (err == nil) != c.want {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// A last record that looks torn may be more damage.
func TestRestNeedsAnIntactEnd(t *testing.T) {
	for name, harm := range map[string]func(last []byte){
		"header":  func(last []byte) { last[0] = 0 },
		"payload": func(last []byte) { clear(last[recordHeader:]) },
	} {
		fs := newFS(t)
		starts := buildRecords(t, fs, true, 20, 20, 20, 20)
		edit(t, fs, 1, func(b []byte) []byte { b[starts[0]+recordHeader] ^= 1; return b })
		must.Get(restOf(t, fs)(2, 1))(t)
		edit(t, fs, 1, func(b []byte) []byte { harm(b[starts[3]:]); return b })
		if rec, err := restOf(t, fs)(2, 1); err == nil {
			t.Errorf("%s: got %s", name, summary(t, rec))
		}
	}
}

// A value contains records whose checksums are right for their place, and the record around it is damaged.
func TestRestTakesNoValueForRecords(t *testing.T) {
	for _, damagedAt := range []int64{4, recordHeader} {
		fs := newFS(t)
		starts := buildRecords(t, fs, true, 20, 300)
		edit(t, fs, 1, func(b []byte) []byte {
			off := starts[1] + 64
			var chain uint32
			for index := range uint64(3) {
				body := raftcodec.AppendEntries(make([]byte, recordHeader), []*raftpb.Entry{entry(index+1, 1, 8)})
				body = append(body, mark)
				chain = seal(body, 0, off, off, recordSeed(testMeta, 1), chain)
				clear(b[off:])
				off = alignUp(off+int64(copy(b[off:], body)), recordAlign)
			}
			b[starts[1]+damagedAt] ^= 1
			return b
		})
		if rec, err := restOf(t, fs)(1, 1); err == nil {
			t.Errorf("damage at byte %d: got %d entries", damagedAt, len(rec.Entries))
		}
	}
}
