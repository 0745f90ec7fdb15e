package standing

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/vfs"
)

// Names in the member's directory.
const (
	recordFile   = "standing"
	overruleFile = "overrule"
)

// maxRecord is the size of the largest record that is read, in bytes.
const maxRecord = 16 << 20

// record is what a member remembers across restarts.
type record struct {
	Predecessor *peerpb.Predecessor `json:"predecessor,omitempty"`
	Rival       *answer             `json:"rival,omitempty"` // to which this member has yielded
	Floor       uint64              `json:"floor,omitempty"`
	Reason      string              `json:"reason,omitempty"` // of Rival or Floor
	Overruled   []sideID            `json:"overruled,omitempty"`
	Spans       []span              `json:"spans,omitempty"`
}

func (r record) encode() ([]byte, error) {
	text, err := json.Marshal(r)
	return fmt.Appendf(nil, "%08x %s\n", crc32.ChecksumIEEE(text), text), err
}

func decode(data []byte) (r record, err error) {
	sum, text, _ := bytes.Cut(bytes.TrimSuffix(data, []byte("\n")), []byte(" "))
	if string(sum) != fmt.Sprintf("%08x", crc32.ChecksumIEEE(text)) {
		return r, errors.New("its checksum does not match")
	}
	if err := json.Unmarshal(text, &r); err != nil {
		return r, err
	}
	if r.Rival != nil && r.Rival.Card == nil {
		return r, errors.New("it does not describe the other cluster")
	}
	return r, nil
}

// load returns the record in a member's directory, or the zero value if there is none.
func load(files vfs.FS, dir string) (record, error) {
	path := filepath.Join(dir, recordFile)
	f, err := files.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return record{}, nil
	}
	if err != nil {
		return record{}, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.NewSectionReader(f, 0, maxRecord))
	if err != nil {
		return record{}, fmt.Errorf("cannot read %s: %w", path, err)
	}
	r, err := decode(data)
	if err != nil {
		return r, fmt.Errorf("%s is damaged: %w; it records whether another cluster has taken the place of this one, and contains no keys: "+
			"start the other members, then rename the file and start this member again", path, err)
	}
	return r, nil
}

// store replaces the record durably.
func store(files vfs.FS, dir string, r record) error {
	data, err := r.encode()
	if err != nil {
		return err
	}
	path := filepath.Join(dir, recordFile)
	f, err := files.Create(path + ".tmp")
	if err == nil {
		_, err = f.WriteSync(data, 0)
		err = errors.Join(err, f.Close())
	}
	if err == nil {
		err = errors.Join(files.Rename(path+".tmp", path), files.SyncDir(dir))
	}
	if err != nil {
		return fmt.Errorf("cannot write %s: %w", path, err)
	}
	return nil
}

// Begin replaces the record in dir, the directory of a member that begins a new cluster or joins one. old are the
// members of the cluster whose data it begins with, if any, and origin is that cluster's. urls are the peer URLs
// of the new cluster.
func Begin(files vfs.FS, dir string, origin uint64, old []*member.Member, urls []string) error {
	if len(old) == 0 {
		err := files.Remove(filepath.Join(dir, recordFile))
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return errors.Join(err, files.SyncDir(dir))
	}
	inPlace := slices.ContainsFunc(old, func(m *member.Member) bool { return overlap(m.PeerURLs, urls) })
	p := &peerpb.Predecessor{Origin: origin}
	for _, m := range old {
		was := &rpcpb.Member{ID: uint64(m.ID)}
		if inPlace { // a copy at other addresses never calls the original
			was.PeerURLs = m.PeerURLs
		}
		p.Members = append(p.Members, was)
	}
	return store(files, dir, record{Predecessor: p})
}

// Diverged returns the first term in which the members with the directories a and b have committed different entries,
// as far as their records show it, or 0.
func Diverged(files vfs.FS, a, b string) (term uint64, err error) {
	first, errA := load(files, a)
	second, errB := load(files, b)
	for _, s := range second.Spans {
		if slices.ContainsFunc(first.Spans, s.contradicts) {
			return s.Term, nil
		}
	}
	return 0, errors.Join(errA, errB)
}

// ErrNotHeld is returned by Overrule for a member that nothing holds back.
var ErrNotHeld = errors.New("the member does not stand aside")

// Overrule orders the member with the directory dir to take part in its cluster, and returns the reason why it did
// not. A running member follows the order within seconds, and any other at its next start.
func Overrule(files vfs.FS, dir string) (reason string, err error) {
	r, err := load(files, dir)
	if err != nil {
		return "", err
	}
	if r.Rival == nil && r.Floor == 0 {
		return "", ErrNotHeld
	}
	f, err := files.Create(filepath.Join(dir, overruleFile))
	if err != nil {
		return "", err
	}
	reason, _, _ = strings.Cut(r.Reason, ". ") // without the advice
	return reason, errors.Join(f.Close(), files.SyncDir(dir))
}

// HeldBack reports whether the record in dir keeps its member from voting. So does a record that cannot be read.
func HeldBack(files vfs.FS, dir string) bool {
	r, err := load(files, dir)
	if _, missing := files.Stat(filepath.Join(dir, overruleFile)); err == nil && missing == nil {
		return false
	}
	return err != nil || r.Rival != nil || r.Floor != 0
}
