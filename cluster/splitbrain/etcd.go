package splitbrain

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/peerpb"
)

// ErrEtcd is wrapped by the error of a question to a member whose last answer showed data of etcd.
var ErrEtcd = errors.New("it has data of etcd")

// besideEtcd returns why an empty member must not bootstrap a cluster beside one of etcd, or "".
func (f facts) besideEtcd() string {
	for _, a := range f.answers {
		if f.self.Unused && a.Known && (errors.Is(a.Err, ErrEtcd) || len(a.Info.GetTakeover()) > 0) {
			return fmt.Sprintf("it has no data in %s, but the member at %s has data of etcd: start it with the --data-dir and --wal-dir that etcd had; "+
				"if they are lost, name it with --takeover-without on another member; for a new, empty cluster, stop that member and restart this one", f.dir, a.URL)
		}
	}
	return ""
}

// Spans describes committed entries, which are in order.
func Spans(committed []*raftpb.Entry) []*peerpb.Span {
	var h History
	h.Commit(committed)
	return h.toProto()
}

// Forked reports whether no log can contain the entries of both descriptions.
func Forked(a, b []*peerpb.Span) bool { return forkOf(&peerInfo{Spans: a}, &peerInfo{Spans: b}) != 0 }
