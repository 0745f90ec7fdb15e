package attempt

import (
	"context"
	"time"
)

// endTime is the time that End continues after its context has ended.
const endTime = time.Second

// Session is a session that End can end.
type Session interface {
	Shutdown(ctx context.Context) error
}

// End ends the session of a function that was called with ctx. If no server answers, End waits until
// the lease has expired, so that the function can begin a new session. It waits only a second after
// ctx has ended, because the caller wants to stop. The lease then expires by itself.
func End(ctx context.Context, s Session) {
	late, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(endTime, cancel) })()
	_ = s.Shutdown(late)
}
