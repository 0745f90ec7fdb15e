// Package backup saves snapshots of a running member to a directory, at regular intervals.
//
// Each member with a directory saves its own data, whether it is the leader or not. So no member
// depends on another one for its backups, and members with the same settings create independent
// copies. Members may share a directory, also those of several clusters, because the names of the files
// contain the member and the cluster.
//
// The newest file determines when the next one is due. So a restart does not change the schedule, and
// a member that was down for a long time saves a snapshot at once. A file is read again and compared
// with its checksum before older files are deleted. So a full disk or a failed disk leaves the older
// files as they are.
//
// A member deletes only its own files: those whose data it continues. The names cannot show that. A cluster that
// is founded or restored twice has the same id, and an old copy of a disk soon reaches the revisions of newer
// files. So the ledger, a file in the data directory, lists the own files. It is lost or outdated exactly when the
// data are. A member without a ledger takes over the files that have its origin and are not ahead of it.
package backup

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/snapshot"
)

// Policy determines where and when snapshots are saved. The zero Policy saves none.
type Policy struct {
	Dir      string        // directory for the files; "" = save none
	Interval time.Duration // time between two snapshots; positive
	Keep     int           // number of files of this member to keep; positive
}

// Options are the options of [Run].
type Options struct {
	Policy
	Member  string    // name of the member
	Cluster member.ID // id of its cluster
	Data    Data
	// Snapshot opens a snapshot of the member's data, and returns its revision. The caller closes it.
	Snapshot func(ctx context.Context) (image *backend.Snapshot, revision int64, err error)
	// OnState, if it is set, is called with nil at the start, and with the result of each attempt.
	OnState func(err error)
	Metrics Metrics
	Logger  *zap.Logger
}

// Metrics are the metrics of backups.
type Metrics struct {
	Last     prometheus.Gauge   // Unix time of the newest file
	Bytes    prometheus.Gauge   // size of the newest file
	Failures prometheus.Counter // failed attempts
}

const (
	suffix     = ".db"
	timeFormat = "20060102T150405Z"
	// longestRetry is the longest time after which a failed attempt is repeated.
	longestRetry = 10 * time.Minute
)

// saver is the state of Run.
type saver struct {
	Options
	ledger ledger
}

// Run saves snapshots until ctx ends. It returns nil.
func Run(ctx context.Context, o Options) error {
	if o.Dir == "" {
		return nil
	}
	s := &saver{Options: o}
	s.openLedger(ctx)
	if o.OnState == nil {
		o.OnState = func(error) {}
	}
	o.OnState(nil)
	for pause := s.untilNext(time.Now()); ; {
		timer := time.NewTimer(pause)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return nil
		}
		pause = o.Interval
		begin := time.Now()
		path, size, err := s.save(ctx, begin)
		o.OnState(err)
		switch {
		case err == nil:
			o.Logger.Info("saved a backup", zap.String("path", path), zap.Int64("bytes", size), zap.Duration("took", time.Since(begin)))
			pause -= time.Since(begin)
		case ctx.Err() == nil:
			pause = min(o.Interval, longestRetry)
			o.Metrics.Failures.Inc()
			o.Logger.Error("failed to save a backup; older backups remain", zap.String("directory", o.Dir), zap.Duration("retry-after", pause), zap.Error(err))
		}
	}
}

// untilNext returns the time until the next snapshot is due. It also sets the metrics of the newest
// file.
func (s *saver) untilNext(now time.Time) time.Duration {
	files, err := s.ownFiles(now)
	if err != nil || len(files) == 0 || files[len(files)-1].at.After(now) {
		return 0
	}
	newest := files[len(files)-1]
	s.Metrics.Last.Set(float64(newest.at.Unix()))
	if info, err := os.Stat(filepath.Join(s.Dir, newest.name)); err == nil {
		s.Metrics.Bytes.Set(float64(info.Size()))
	}
	return newest.at.Add(s.Interval).Sub(now)
}

// save saves a snapshot, verifies it, and deletes files that are too old.
func (s *saver) save(ctx context.Context, now time.Time) (path string, size int64, err error) {
	if err := os.MkdirAll(s.Dir, 0o700); err != nil {
		return "", 0, err
	}
	if err := s.removeParts(); err != nil {
		return "", 0, err
	}
	image, revision, err := s.Snapshot(ctx)
	if err != nil {
		return "", 0, err
	}
	defer func() { _ = image.Close() }() // always returns nil
	if err := vfs.CheckSpace(vfs.OS().Free, s.Dir, image.Size()); err != nil {
		return "", 0, err
	}
	path = filepath.Join(s.Dir, fmt.Sprintf("%s%s-%d%s", s.prefix(), now.UTC().Format(timeFormat), revision, suffix))
	if err := s.record(filepath.Base(path), now); err != nil {
		return "", 0, err
	}
	err = snapshot.Write(path, func(w io.Writer) error {
		return snapshot.WriteSum(stoppable{ctx: ctx, to: w}, image)
	})
	if err != nil {
		return "", 0, err
	}
	if err := snapshot.Verify(path, nil); err != nil {
		_ = os.Remove(path) // the first error matters
		return "", 0, err
	}
	s.Metrics.Last.Set(float64(now.Unix()))
	s.Metrics.Bytes.Set(float64(image.Size()))
	files, err := s.ownFiles(now)
	for i := 0; err == nil && i < len(files)-s.Keep; i++ {
		err = os.Remove(filepath.Join(s.Dir, files[i].name))
	}
	if err != nil {
		s.Logger.Warn("failed to delete old backups", zap.Error(err))
	}
	return path, image.Size(), nil
}

// prefix returns the beginning of the names of this member's files. A cluster that was restored has a new
// id, so it leaves the files of the earlier one as they are.
func (o *Options) prefix() string {
	return strings.Map(func(r rune) rune {
		if strings.ContainsRune(`/\:*?"<>| `, r) || r < ' ' {
			return '_'
		}
		return r
	}, o.Member) + "-" + o.Cluster.String() + "-"
}

// file is a snapshot in the directory.
type file struct {
	name     string
	at       time.Time
	revision int64
}

// files returns the snapshots of this member, the oldest first. A time after now is from a clock that was
// wrong. These files count as the oldest ones. Otherwise, each new file would be deleted instead of them.
func (o *Options) files(now time.Time) ([]file, error) {
	entries, err := os.ReadDir(o.Dir)
	if err != nil {
		return nil, err
	}
	var list []file
	for _, e := range entries {
		if f, ok := o.parse(e.Name()); ok {
			list = append(list, f)
		}
	}
	slices.SortStableFunc(list, func(a, b file) int {
		if wrong := a.at.After(now); wrong != b.at.After(now) {
			if wrong {
				return -1
			}
			return 1
		}
		return a.at.Compare(b.at)
	})
	return list, nil
}

// parse returns the time and the revision in the name of a snapshot of this member.
func (o *Options) parse(name string) (f file, ok bool) {
	rest, ok := strings.CutPrefix(name, o.prefix())
	if !ok {
		return file{}, false
	}
	text, revision, ok := strings.Cut(strings.TrimSuffix(rest, suffix), "-")
	if !ok || !strings.HasSuffix(rest, suffix) || revision == "" || strings.Trim(revision, "0123456789") != "" {
		return file{}, false
	}
	at, err := time.Parse(timeFormat, text)
	n, tooLarge := strconv.ParseInt(revision, 10, 64)
	return file{name, at, n}, err == nil && tooLarge == nil
}

// removeParts deletes incomplete files of this member, which a crash has left.
func (o *Options) removeParts() error {
	entries, err := os.ReadDir(o.Dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		i := strings.Index(e.Name(), suffix+".")
		if i < 0 || !strings.HasSuffix(e.Name(), ".part") {
			continue
		}
		if _, ok := o.parse(e.Name()[:i+len(suffix)]); ok {
			if err := os.Remove(filepath.Join(o.Dir, e.Name())); err != nil {
				return err
			}
		}
	}
	return nil
}

// stoppable is a writer that fails when ctx has ended.
type stoppable struct {
	ctx context.Context
	to  io.Writer
}

func (s stoppable) Write(p []byte) (int, error) {
	if err := s.ctx.Err(); err != nil {
		return 0, err
	}
	return s.to.Write(p)
}
