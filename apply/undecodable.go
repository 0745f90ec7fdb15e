package apply

import (
	"errors"
	"fmt"

	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc/backend"
)

// This file decides whether a data file that cannot be opened is damaged, or has a newer format. A damaged member
// replaces its files. One whose release is too old must keep them.

// undecodable returns the errors of decoding the tables of b as one [backend.DamagedError], or nil if all are nil. The
// caller has checked the format level. A file of a newer release of etcd has none, so its storage version counts.
func undecodable(b *backend.Backend, failed []error) error {
	var causes []error
	for _, err := range failed {
		if damage, ok := errors.AsType[*backend.DamagedError](err); ok {
			err = damage.Err // without the advice
		}
		causes = append(causes, err)
	}
	cause := errors.Join(causes...)
	if cause == nil {
		return nil
	}
	version, _ := b.Get(backend.BucketMeta, []byte(backend.MetaStorageVersion))
	if _, err := member.ParseVersion(string(version)); err == nil {
		if err := backend.CheckStorageVersion(string(version)); err != nil {
			return err
		}
	}
	return &backend.DamagedError{Path: b.Path(), Err: cause}
}

// checkMemberFields decodes the fields that a member needs later. Tools do not need them, and a restore replaces them.
func (m *Machine) checkMemberFields() error {
	if version := m.Members.Version(); version != "" {
		if _, err := member.ParseVersion(version); err != nil {
			return fmt.Errorf("bucket cluster: %.64q is not a version", version)
		}
	}
	_, err := ConfStateOf(m.pos)
	return err
}

// unlessNewer returns an error of [backend.Open], or the refusal of a newer format level if that explains the error.
//
// If a checksum fails, the level in the file is in doubt, too. So it counts only if the file also has parts that this
// release does not know, and that its checksums therefore leave out.
func unlessNewer(path string, err error) error {
	if !errors.As(err, new(interface{ UnknownLayout() })) {
		return err
	}
	b, failed := backend.Open(path, backend.Options{ReadOnly: true, TablesOnly: true})
	if failed != nil {
		return err
	}
	defer func() { _ = b.Close() }() // only read
	if _, refusal := member.Open(b); refusal != nil && !isDamage(refusal) {
		return fmt.Errorf("apply: open %s: %w", path, refusal)
	}
	return err
}
