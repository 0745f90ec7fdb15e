package takeover

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"

	"github.com/coordd/coordd/member"
)

// maxRecord is the size of the largest record that is read, in bytes.
const maxRecord = 1 << 20

// record is what a member remembers across restarts. Its file is a line of JSON after its CRC-32 in hex.
type record struct {
	ID      member.ID `json:"id"`
	Cluster member.ID `json:"cluster"`
	Stage   stage     `json:"stage"`
	Choice  *choice   `json:"choice,omitempty"` // nil before the stage copied, and for a latecomer
}

func sumOf(text []byte) string { return fmt.Sprintf("%08x", crc32.ChecksumIEEE(text)) }

// load returns the record. Without its file, only the stage is set.
func (d dir) load() (r record, err error) {
	f, err := d.FS.Open(d.record())
	if errors.Is(err, fs.ErrNotExist) {
		found, err := d.has(d.fences()[0])
		if found {
			r.Stage = fenced
		}
		return r, err
	}
	if err != nil {
		return r, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.NewSectionReader(f, 0, maxRecord))
	if err != nil {
		return r, err
	}
	sum, text, _ := bytes.Cut(bytes.TrimSuffix(data, []byte("\n")), []byte(" "))
	if string(sum) != sumOf(text) || json.Unmarshal(text, &r) != nil {
		return record{}, damaged(d.record())
	}
	return r, nil
}

var errDamaged = errors.New("is damaged or missing")

// damaged returns the error for a file of the takeover that the disk has changed.
func damaged(path string) error {
	return fmt.Errorf("%s %w: check the disk; if the other members serve, remove this member and add it again; "+
		"otherwise stop them, and run coordd abort-takeover --force on each member", path, errDamaged)
}

// store replaces the record durably.
func (d dir) store(r record) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	f, err := d.FS.Create(d.record() + tempSuffix)
	if err != nil {
		return err
	}
	_, err = f.WriteSync(fmt.Appendf(nil, "%s %s\n", sumOf(text), text), 0)
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := d.FS.Rename(d.record()+tempSuffix, d.record()); err != nil {
		return err
	}
	return d.FS.SyncDir(d.Member())
}
