package locklist

import (
	"bytes"
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/base/period"
)

// searchedKeys is the number of keys among which a [JobSearch] looks for records. No index has them.
const searchedKeys = 10_000

// The states that replace period.Started in a [Job].
const (
	running   period.State = "running"
	abandoned period.State = "abandoned" // has lost the lock without recording an end
)

// Job describes the last run of a job that runs once per period.
type Job struct {
	Name []byte `json:"name"` // of the lock
	period.Record
	NextDue time.Time `json:"next_due,omitzero"` // zero unless the run has succeeded
}

// JobSearch finds the jobs in ranges of keys.
type JobSearch struct {
	Range func(context.Context, *rpcpb.RangeRequest) (*rpcpb.RangeResponse, error)
	Limit int // maximum number of jobs; 0 for no limit, neither of jobs nor of searched keys

	Jobs []Job
	Cut  bool // whether a limit has ended the search

	searched int
}

// Search adds the jobs whose records are in a range.
func (s *JobSearch) Search(ctx context.Context, from, end []byte) error {
	for size := int64(searchedKeys + 1); !s.Cut; {
		page, err := s.Range(ctx, &rpcpb.RangeRequest{Key: from, RangeEnd: end, KeysOnly: true, Limit: size})
		if codeOf(err) == codes.ResourceExhausted && size > 1 { // the keys are long, or responses are limited
			size /= 2
			continue
		}
		if err != nil {
			return err
		}
		for _, kv := range page.Kvs {
			name, isRecord := bytes.CutSuffix(kv.Key, []byte(period.RecordSuffix))
			if s.Cut = s.Limit > 0 && (s.searched == searchedKeys || isRecord && len(s.Jobs) == s.Limit); s.Cut {
				return nil
			}
			if s.searched++; isRecord {
				if err := s.add(ctx, name, kv.Key); err != nil {
					return err
				}
			}
		}
		if !page.More || len(page.Kvs) == 0 {
			break
		}
		from = slices.Concat(page.Kvs[len(page.Kvs)-1].Key, []byte{0})
	}
	return nil
}

// add adds a job, unless its key is gone or has other data.
func (s *JobSearch) add(ctx context.Context, name, key []byte) error {
	resp, err := s.Range(ctx, &rpcpb.RangeRequest{Key: key})
	if err != nil || len(resp.Kvs) == 0 {
		return err
	}
	record, err := period.Parse(resp.Kvs[0].Value)
	if err != nil {
		return nil
	}
	job := Job{Name: name, Record: record}
	if job.State == period.Succeeded {
		job.NextDue = job.Next(job.Period())
	}
	if job.State == period.Started {
		owner, err := s.Range(ctx, &rpcpb.RangeRequest{
			Key: slices.Concat(name, []byte("/")), RangeEnd: slices.Concat(name, []byte{'/' + 1}), KeysOnly: true, Limit: 1,
			Revision: resp.Header.GetRevision(), MinCreateRevision: job.Token, MaxCreateRevision: job.Token,
		})
		switch {
		case codeOf(err) == codes.PermissionDenied, codeOf(err) == codes.OutOfRange: // the state stays unknown
		case err != nil:
			return err
		case len(owner.Kvs) > 0:
			job.State = running
		default:
			job.State = abandoned
		}
	}
	s.Jobs = append(s.Jobs, job)
	return nil
}
