package damage

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

// image has the contents of files, by their paths below the data directory.
type image map[string][]byte

// class returns the name of the flag -file that selects a file.
func class(path string) string {
	switch name := filepath.Base(path); {
	case name == "db":
		return "data"
	case name == "db.index":
		return "index"
	case strings.HasSuffix(name, ".wal"), strings.HasSuffix(name, ".held"):
		return "wal"
	case strings.HasSuffix(name, ".tmp"), strings.HasSuffix(name, ".new"), filepath.Base(filepath.Dir(path)) == "snap":
		return "" // incomplete, or in transit
	}
	return "state"
}

// readImage reads the files of one class. It omits those that a running member removes meanwhile.
func readImage(dir, file string) (image, error) {
	im := image{}
	return im, fs.WalkDir(os.DirFS(dir), "member", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() && class(path) == file {
			var data []byte
			if data, err = os.ReadFile(filepath.Join(dir, path)); len(data) > 0 {
				im[path] = data
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}

// harm is a change of one file.
type harm struct {
	kind, path, part string
	offset           int
	data             []byte // written at offset; nil cuts the file there
	endOfWAL         bool   // the change can look like a write that was never acknowledged
	key              string // of the row that was aimed at, if any
	revision         int64
}

func (h harm) String() string {
	if h.path == "" {
		return "no harm yet"
	}
	s := fmt.Sprintf("%s in %s at offset %d (%s)", h.kind, h.path, h.offset, h.part)
	if h.key != "" {
		s += fmt.Sprintf(", row of %s at revision %d", h.key, h.revision)
	}
	return s
}

func (h harm) apply(dir string) error {
	f, err := os.OpenFile(filepath.Join(dir, h.path), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	if h.data == nil {
		err = f.Truncate(int64(h.offset))
	} else {
		_, err = f.WriteAt(h.data, int64(h.offset))
	}
	return errors.Join(err, f.Close())
}

// target is a span of a file.
type target struct {
	span
	path     string
	endOfWAL int // see readSegment; -1 unless the file is the last segment
}

// targets returns the bytes in use of all files, in a fixed order.
func (im image) targets() ([]target, error) {
	var paths []string
	for path := range im {
		paths = append(paths, path)
	}
	slices.Sort(paths)
	var all []target
	last := true
	for _, path := range slices.Backward(paths) {
		spans, end := []span{{part: filepath.Base(path), to: len(im[path])}}, -1
		switch class(path) {
		case "data":
			f, err := readBolt(im[path])
			if err != nil {
				return nil, err
			}
			spans = f.spans
		case "wal":
			var unproven int
			if spans, unproven = readSegment(im[path]); last && spans != nil {
				end, last = unproven, false
			}
		}
		for _, s := range spans {
			all = append(all, target{s, path, end})
		}
	}
	return all, nil
}

// aim chooses a harm that changes bytes in use. Each part of the files is equally likely, except
// that values and live rows are preferred. earlier has older images of the same files.
func aim(rng *rand.Rand, kind string, now image, earlier []image, live state) (harm, error) {
	all, err := now.targets()
	if err != nil {
		return harm{}, err
	}
	var parts []string
	of, ofLive := map[string][]target{}, map[string][]target{}
	revisions := map[int64]bool{}
	for _, kv := range live {
		revisions[kv.ModRevision] = true
	}
	for _, t := range all {
		if !strings.Contains(t.part, *partFlag) {
			continue
		}
		if of[t.part] = append(of[t.part], t); len(of[t.part]) == 1 {
			parts = append(parts, t.part)
		}
		if t.row != nil && revisions[t.row.revision()] {
			ofLive[t.part] = append(ofLive[t.part], t)
		}
	}
	if len(parts) == 0 {
		return harm{}, errors.New("no such file or part")
	}
	slices.Sort(parts)
	if of["value"] != nil {
		parts = append(parts, "value", "value")
	}
	const tries = 1000
	for try := range 2 * tries {
		if try == tries && kind == "earlier" {
			kind = "zero" // the sectors were written only once
		}
		part := pick(rng, parts)
		among := of[part]
		if rng.IntN(2) == 0 && ofLive[part] != nil {
			among = ofLive[part]
		}
		t := pick(rng, among)
		if h, ok := t.harm(rng, kind, now[t.path], pick(rng, earlier)[t.path]); ok {
			return h, nil
		}
	}
	return harm{}, errors.New("found no bytes to change")
}

// harm returns a harm at a random byte of t, and reports whether it changes t.
func (t target) harm(rng *rand.Rand, kind string, now, earlier []byte) (harm, bool) {
	h := harm{kind: kind, path: t.path, part: t.part, offset: t.from + rng.IntN(t.to-t.from)}
	if kv := new(mvccpb.KeyValue); t.row != nil && proto.Unmarshal(t.row.value, kv) == nil {
		h.key, h.revision = string(kv.Key), t.row.revision()
	}
	switch kind {
	case "bit":
		h.data = []byte{now[h.offset] ^ 1<<rng.IntN(8)}
		return h, true
	case "cut":
		// Half of the cuts are at the end of a block, as a file system makes them.
		if rng.IntN(2) == 0 {
			h.offset -= h.offset % 4096
		}
		h.endOfWAL = t.endOfWAL >= 0 && h.offset >= t.endOfWAL
		return h, true
	}
	h.offset -= h.offset % sector
	h.data = make([]byte, min(sector, len(now)-h.offset))
	h.endOfWAL = t.endOfWAL >= 0 && h.offset+sector > t.endOfWAL
	if kind == "earlier" {
		copy(h.data, earlier[min(h.offset, len(earlier)):])
		if len(bytes.Trim(h.data, "\x00")) == 0 {
			return h, false // that is the kind "zero"
		}
	}
	from, to := max(t.from, h.offset), min(t.to, h.offset+len(h.data))
	return h, !bytes.Equal(now[from:to], h.data[from-h.offset:to-h.offset])
}

func pick[T any](rng *rand.Rand, among []T) T { return among[rng.IntN(len(among))] }
