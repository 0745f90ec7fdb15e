package rebuild

import (
	"context"
	"fmt"

	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/recovery/sessions"
)

// endSessions ends the sessions in the new data file, unless the operator keeps them, and adds that to the plan.
func (r *rebuilding) endSessions(ctx context.Context, path string, clock apply.Clock) (sessions.Report, error) {
	if r.KeepLeases {
		return sessions.Report{}, nil
	}
	beginPass()
	report, err := sessions.End(ctx, path, sessions.Options{Now: r.Now(), Clock: clock})
	if err != nil {
		return report, fmt.Errorf("cannot end the sessions: %w", err)
	}
	r.plan.Sessions = &report
	return report, nil
}

// previewSessions adds the sessions of a source to the plan, if its keys can be read without a replay.
func (r *rebuilding) previewSessions(ctx context.Context, s *Source) {
	if r.KeepLeases || s.Kind == Archive || s.Running || s.Problem != "" {
		return
	}
	// The file has been verified. If it cannot be read now, the rebuild itself reports that.
	if report, err := sessions.Preview(ctx, s.data); err == nil {
		r.plan.Sessions = &report
	}
}
