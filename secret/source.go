package secret

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/pkg/lazy"
	"github.com/coordd/coordd/pkg/userfile"
)

// Source is a set that follows its file. If the file cannot be used, the last valid set remains. Any
// goroutine may call its methods.
type Source struct {
	path     string // "" if the set is fixed
	onChange func(*Set, error)
	set      atomic.Pointer[Set]

	reading sync.Mutex // guards the fields below
	files   userfile.TextFiles
	read    time.Time
	// content is the text from which set was parsed.
	content []byte
	// failure is the error of the last read.
	failure error
}

// Fixed returns a source that always has the given set.
func Fixed(set *Set) *Source {
	s := new(Source)
	s.set.Store(set)
	return s
}

var pasted = lazy.Regexp(marker + `\d+-[[:xdigit:]]{32}`)

// CheckPath returns an error if a path is the secret itself, and so must not be printed.
func CheckPath(path string) error {
	if pasted().MatchString(path) {
		return errors.New("the value is the secret itself, not a file name: write the secret to a file, and name that file")
	}
	return nil
}

// Open reads a file with secrets. onChange, if not nil, gets each later set, and each new reason why the
// file cannot be used.
func Open(path string, onChange func(*Set, error)) (*Source, error) {
	if err := CheckPath(path); err != nil {
		return nil, err
	}
	s := &Source{path: path}
	if s.reloadLocked(); s.failure != nil {
		return nil, s.failure
	}
	s.onChange = onChange
	return s, nil
}

// Set returns the present set. It reads the file, unless another goroutine is doing that.
func (s *Source) Set() *Set { return s.recent(0) }

// Known returns the set that was read last. It never waits for the disk.
func (s *Source) Known() *Set { return s.set.Load() }

// recent is like Set, but accepts a read of the given age.
func (s *Source) recent(age time.Duration) *Set {
	if s.path != "" && s.reading.TryLock() {
		defer s.reading.Unlock()
		if time.Since(s.read) >= age {
			s.reloadLocked()
		}
	}
	return s.set.Load()
}

// Reload reads the file. It returns the set in use, and an error if that is not the file's.
func (s *Source) Reload() (*Set, error) {
	s.reading.Lock()
	defer s.reading.Unlock()
	if s.path != "" {
		s.reloadLocked()
	}
	return s.set.Load(), s.failure
}

func (s *Source) reloadLocked() {
	before, failed := s.set.Load(), fmt.Sprint(s.failure)
	s.read = time.Now()
	s.failure = nil
	if err := s.replaceLocked(); err != nil {
		s.failure = fmt.Errorf("secret file %s: %w", s.path, err)
	}
	if s.onChange != nil && (s.set.Load() != before || fmt.Sprint(s.failure) != failed) {
		s.onChange(s.set.Load(), s.failure)
	}
}

func (s *Source) replaceLocked() error {
	content, err := s.files.Read(s.path)
	if of, ok := errors.AsType[*fs.PathError](err); ok {
		err = of.Err // without the path
	}
	present := s.set.Load()
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: copy the file of the cluster, or make one for a new cluster with \"coordd secret new FILE\"", err)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: make the user of this process the owner of the file", err)
	case err != nil, present != nil && bytes.Equal(content, s.content):
		return err
	}
	next, err := Parse(content)
	if err != nil {
		return err
	}
	if present != nil && !slices.ContainsFunc(next.secrets, func(o *secret) bool { return present.has(o.raw) }) {
		return fmt.Errorf("it has the secret %v instead of %v, which is in use: if the other members use the new one, restart this member; "+
			"otherwise put the old file back, or restart all members together (docs/secret.md#a-lost-or-leaked-secret)", next, present)
	}
	s.content = content
	s.set.Store(next)
	return nil
}

// checkIssuer returns an error if the secret that has issued a verified certificate was removed.
func (s *Source) checkIssuer(chains [][]*x509.Certificate) error {
	if id := issuedBy(chains); id != "" && s.recent(time.Second).find(id) == nil {
		return fmt.Errorf("the certificate was issued with the secret %s, which was removed", id)
	}
	return nil
}
