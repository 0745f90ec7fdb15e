// Package jobkeys defines the keys of a job queue. Package recipe writes them, and its comment explains how they change.
// The CLI and the console show them.
//
// This package is not a supported API: programs should use client or embed.
//
//	q/jobs/ID        the value of a job; the version is 1 + the number of its failures
//	q/claims/ID      version 1: a worker runs the job; later versions: the job pauses, and the value is a [Failure]
//	q/runs/ID        the version is the number of claims
//	q/aside/ID       a job that is set aside: a [Failure], followed by the value of the job
//	q/idle/worker-N  an idle worker
package jobkeys

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/coordd/coordd/pkg/lazy"
)

// These texts follow the name of a queue in its keys.
const (
	Jobs   = "/jobs/"
	Claims = "/claims/"
	Runs   = "/runs/"
	Aside  = "/aside/"
	Idle   = "/idle/"
)

// maxError is the number of bytes that a [Failure] keeps of an error.
const maxError = 512

// ID returns the id of a job that is added after a revision.
func ID(revision int64, random uint64) string { return fmt.Sprintf("%016x-%016x", revision, random) }

// Revision returns the revision in an id, or 0 if it has none.
func Revision(id string) int64 {
	digits, _, _ := strings.Cut(id, "-")
	revision, err := strconv.ParseInt(digits, 16, 64)
	if err != nil {
		return 0
	}
	return revision
}

// Worker returns the last part of the key of an idle worker. It lacks the lease, because the idle workers would
// otherwise be listed as a lock.
func Worker(random uint64) string { return fmt.Sprintf("worker-%016x", random) }

// ending matches what follows the name of the queue in the key of a job or of an idle worker.
var ending = lazy.Regexp(`^(/(jobs|aside)/[0-9a-f]{16}|/idle/worker)-[0-9a-f]{16}$`)

// Name returns the name of the queue, if key is that of a job or of an idle worker.
func Name(key []byte) (name string, ok bool) {
	folder := key[:max(bytes.LastIndexByte(key, '/'), 0)]
	end := bytes.LastIndexByte(folder, '/')
	if end < 0 || !ending().Match(key[end:]) {
		return "", false
	}
	return string(key[:end]), true
}

// Failure describes the last failed attempt of a job.
type Failure struct {
	Attempts int64  `json:"attempts"`
	Error    string `json:"error"`
}

// Line returns f as one line of JSON. It cuts a long error.
func (f Failure) Line() string {
	if len(f.Error) > maxError {
		f.Error = strings.ToValidUTF8(f.Error[:maxError], "") + "…"
	}
	line, _ := json.Marshal(f) // cannot fail for these types
	return string(line) + "\n"
}

// CutFailure returns the failure in the first line of a value, and the rest. If that line is no failure, the rest is the
// whole value.
func CutFailure(value []byte) (f Failure, rest []byte) {
	line, rest, found := bytes.Cut(value, []byte("\n"))
	if !found || json.Unmarshal(line, &f) != nil || f.Attempts == 0 {
		return Failure{}, value
	}
	return f, rest
}
