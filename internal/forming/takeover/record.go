package takeover

import (
	"errors"

	"github.com/coordd/coordd/internal/base/advice"
	"github.com/coordd/coordd/internal/disk/statefile"
	"github.com/coordd/coordd/member"
)

// record is what a member remembers across restarts. Package statefile stores it.
type record struct {
	ID      member.ID `json:"id"`
	Cluster member.ID `json:"cluster"`
	Stage   stage     `json:"stage"`
	Choice  *choice   `json:"choice,omitempty"` // nil before the stage copied, and for a latecomer
}

// Check implements statefile.Value.
func (record) Check() error { return nil }

// load returns the record. Without its file, only the stage is set.
func (d dir) load() (record, error) {
	r, found, err := statefile.Read[record](d.FS, d.record())
	if errors.As(err, new(statefile.Damage)) {
		return r, damaged(d.record())
	}
	if found || err != nil {
		return r, err
	}
	if found, err = d.has(d.fences()[0]); found {
		r.Stage = fenced
	}
	return r, err
}

var errDamaged = errors.New("is damaged or missing")

// damaged returns the error for a file of the takeover that the disk has changed.
func damaged(path string) error {
	return advice.Errorf(advice.TakeoverDamaged, "%s %w", path, errDamaged)
}

// store replaces the record durably.
func (d dir) store(r record) error { return statefile.Write(d.FS, d.record(), r) }
