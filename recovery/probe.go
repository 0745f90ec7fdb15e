package recovery

import (
	"context"
	"net"
	"net/url"
	"time"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/peer"
)

// answerTime is the time that a member has to answer.
const answerTime = 3 * time.Second

// answers reports whether the member at a peer URL runs and may have data of the cluster. A member that
// does not describe itself, for example because it needs a certificate, counts if it accepts a connection.
func answers(ctx context.Context, peerURL string, cluster member.ID) bool {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	if info, err := peer.FetchInfo(ctx, peerURL, &peerpb.InfoRequest{}, peer.Dialing{}); err == nil {
		return member.ID(info.ClusterId) == cluster && !info.Blank && !info.Aside
	}
	u, err := url.Parse(peerURL)
	if err != nil {
		return false
	}
	conn, err := (&net.Dialer{Timeout: answerTime}).Dial("tcp", u.Host)
	if err != nil {
		return false
	}
	_ = conn.Close() // nothing was sent
	return true
}
