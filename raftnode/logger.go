package raftnode

import (
	"fmt"
	"strings"

	"go.uber.org/zap"
)

// raftFailure is the value of a panic in raft's logger. raft panics when it finds a contradiction
// in its state, such as a commit index beyond the end of a log that was stored. Run recovers the
// panic and returns it as an error, so that the process continues.
type raftFailure struct{ text string }

func (f raftFailure) Error() string {
	return "raftnode: this member's log contradicts the cluster: " + f.text +
		"; remove the member and add it again with an empty data directory"
}

// raftLogger implements raft.Logger with zap. raft logs frequent events, such as each vote, at
// level info. raftLogger logs them at level debug. The Node logs changes of the leader.
type raftLogger struct{ log *zap.SugaredLogger }

func (l raftLogger) Debug(v ...any)                 { l.log.Debug(v...) }
func (l raftLogger) Debugf(format string, v ...any) { l.log.Debugf(format, v...) }
func (l raftLogger) Info(v ...any)                  { l.log.Debug(v...) }
func (l raftLogger) Infof(format string, v ...any)  { l.log.Debugf(format, v...) }

func (l raftLogger) Warning(v ...any)               { l.log.Warn(v...) }
func (l raftLogger) Error(v ...any)                 { l.log.Error(v...) }
func (l raftLogger) Errorf(format string, v ...any) { l.log.Errorf(format, v...) }

// Warningf logs the loss of the quorum at level info, because the last member of a stopping cluster
// always loses it. Package peer warns of members that stay away.
func (l raftLogger) Warningf(format string, v ...any) {
	if strings.HasSuffix(format, "stepped down to follower since quorum is not active") {
		l.log.Info("this member stepped down to follower since quorum is not active")
		return
	}
	l.log.Warnf(format, v...)
}

func (l raftLogger) Fatal(v ...any)                 { panic(raftFailure{fmt.Sprint(v...)}) }
func (l raftLogger) Fatalf(format string, v ...any) { panic(raftFailure{fmt.Sprintf(format, v...)}) }
func (l raftLogger) Panic(v ...any)                 { panic(raftFailure{fmt.Sprint(v...)}) }
func (l raftLogger) Panicf(format string, v ...any) { panic(raftFailure{fmt.Sprintf(format, v...)}) }
