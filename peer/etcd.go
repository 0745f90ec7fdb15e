package peer

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/pkg/advice"
	"github.com/coordd/coordd/pkg/dial"
	"github.com/coordd/coordd/protocol/errtext"
)

const noMixing = "etcd and coordd cannot be members of one cluster: replace etcd by coordd on all members, which then take over its data"

// ErrEtcd is the error of a call to the peer port of etcd.
var ErrEtcd = errors.New("the peer is etcd; " + noMixing)

// errNotMember is wrapped by the error for an HTTP server that knows no streams.
var errNotMember = errors.New("is this the peer URL of a member?")

// errClientPort replaces the refusal of a client port. That refusal may quote the reason why the caller waits, which
// would then grow with each call.
var errClientPort = errors.New("this is a member's client port: use its peer port, which is usually 2380")

// explain returns ErrEtcd or errClientPort if that is why a call to url has failed, and otherwise err.
func (d Dialing) explain(ctx context.Context, url string, err error) error {
	s := status.Convert(err)
	if errtext.IsRefusal(s.Message()) {
		return errClientPort
	}
	if errtext.BrokeAfterDial(s) || s.Code() == codes.Unimplemented || errors.Is(err, errNotMember) {
		return cmp.Or(d.identify(ctx, url), err)
	}
	return err
}

var errNeedsTLS = advice.Errorf(advice.NeedsTLS, "peer: the other member requires TLS")

// identify returns ErrEtcd if the server at url lists its members as the peer port of etcd does,
// errNeedsTLS if it refuses plain connections, and otherwise nil.
func (d Dialing) identify(ctx context.Context, url string) error {
	ctx, cancel := dial.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := d.dialStream(ctx, url)
	if err != nil {
		return nil
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if _, err := io.WriteString(conn, "GET /members HTTP/1.0\r\n\r\n"); err != nil {
		return nil
	}
	switch resp, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, 8<<10)), nil); {
	case err != nil:
	case resp.Header.Get("X-Etcd-Cluster-ID") != "":
		return ErrEtcd
	case requiresTLS(resp):
		return errNeedsTLS
	}
	return nil
}

// requiresTLS reports whether resp is the answer of package transport to a plain request at a TLS port.
func requiresTLS(resp *http.Response) bool {
	if resp.StatusCode != http.StatusBadRequest {
		return false
	}
	text, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<10)) // a part is enough
	return errtext.LacksTLS(string(text))
}

// refuseEtcd answers Raft's messages from a member of etcd. That member would take the codes 403 and 410 for its removal.
func (t *Transport) refuseEtcd(w http.ResponseWriter, req *http.Request) {
	if from, err := id(req.Header.Values, "X-Server-From"); err == nil {
		t.logOnce(from, inward, "refused a call from another member", ErrEtcd)
	}
	http.Error(w, "this member is coordd; "+noMixing, http.StatusPreconditionFailed)
}
