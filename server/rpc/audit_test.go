package rpc

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/coordd/coordd/api/authpb"
	_ "github.com/coordd/coordd/api/coorddpb"
	_ "github.com/coordd/coordd/api/electionpb"
	"github.com/coordd/coordd/api/headers"
	_ "github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/auth"
)

var noon = func() time.Time { return time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC) }

func newLog(out *bytes.Buffer, reads, writes uint64) *AuditLog {
	return NewAuditLog(AuditOptions{Out: out, Reads: reads, Writes: writes, Now: noon})
}

func TestCall(t *testing.T) {
	var out bytes.Buffer
	ctx := auth.NewContext(context.Background(), &auth.Caller{User: "alice"})
	ctx = peer.NewContext(ctx, &peer.Peer{Addr: &net.TCPAddr{IP: net.IPv4(10, 0, 0, 7), Port: 5}})
	newLog(&out, 1, 1).Call(ctx, "/etcdserverpb.KV/Put", &rpcpb.PutRequest{Key: []byte("a\xff"), Value: []byte("hidden"), Lease: 255},
		&rpcpb.PutResponse{Header: &rpcpb.ResponseHeader{Revision: 12}}, nil)
	want := `{"time":"2026-01-02T12:00:00.000000Z","user":"alice","remote":"10.0.0.7:5","method":"/etcdserverpb.KV/Put",` +
		`"request":{"key":"a\\xff","lease":"ff"},"code":"OK","revision":12}` + "\n"
	if out.String() != want {
		t.Errorf("got  %s\nwant %s", out.String(), want)
	}
}

// notShown has the fields of requests that the log omits on purpose. A new field of a request must be
// added here or to shown.
var notShown = names(`
	value password hashedPassword token generation
	sort_order sort_target min_mod_revision max_mod_revision min_create_revision max_create_revision
	result target progress_notify progress_request filters fragment expired tail with_name with_owner checkpoints remaining_TTL ver duration_ms prefix_depth
	max_holders find from revisions time
	calls canceled small_answers id method request timeout_us require_leader write client slot sequence origin since
`)

// requests calls f with a new message of each type of requests.
func requests(t *testing.T, f func(m proto.Message)) {
	n := 0
	protoregistry.GlobalTypes.RangeMessages(func(mt protoreflect.MessageType) bool {
		name := string(mt.Descriptor().FullName())
		for _, of := range []string{"rpc", "lock", "election", "native"} {
			if strings.HasPrefix(name, "coordd."+of+".") && strings.HasSuffix(name, "Request") {
				f(mt.New().Interface())
				n++
			}
		}
		return true
	})
	if n < 40 {
		t.Fatalf("found %d requests only", n)
	}
}

// auditFill sets all fields of a message, and reports those that are neither in shown nor in notShown.
func auditFill(t *testing.T, m protoreflect.Message, depth int) {
	all := m.Descriptor().Fields()
	for i := range all.Len() {
		f := all.Get(i)
		if !shown[f.Name()] && !notShown[f.Name()] {
			t.Errorf("%s: decide whether the audit log shows it, and add it to shown or notShown", f.FullName())
		}
		value := func() protoreflect.Value {
			text := "open"
			if !shown[f.Name()] {
				text = "hidden"
			}
			switch f.Kind() {
			case protoreflect.BytesKind:
				return protoreflect.ValueOfBytes([]byte(text))
			case protoreflect.StringKind:
				return protoreflect.ValueOfString(text)
			case protoreflect.BoolKind:
				return protoreflect.ValueOfBool(true)
			case protoreflect.EnumKind:
				return protoreflect.ValueOfEnum(1)
			case protoreflect.Int64Kind:
				return protoreflect.ValueOfInt64(7)
			case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
				return protoreflect.ValueOfUint64(7)
			case protoreflect.Int32Kind:
				return protoreflect.ValueOfInt32(7)
			case protoreflect.Uint32Kind:
				return protoreflect.ValueOfUint32(7)
			}
			t.Fatalf("%s: field of an unexpected kind %v", f.FullName(), f.Kind())
			return protoreflect.Value{}
		}
		switch {
		case f.Message() != nil && depth > 4:
		case f.Message() != nil && f.IsList():
			auditFill(t, m.Mutable(f).List().AppendMutable().Message(), depth+1)
		case f.Message() != nil:
			auditFill(t, m.Mutable(f).Message(), depth+1)
		case f.IsList():
			m.Mutable(f).List().Append(value())
		default:
			m.Set(f, value())
		}
	}
}

// No request reveals a value, a password or a token.
func TestNoSecrets(t *testing.T) {
	requests(t, func(m proto.Message) {
		auditFill(t, m.ProtoReflect(), 0)
		var out bytes.Buffer
		newLog(&out, 1, 1).Call(context.Background(), "/x.Y/Z", m, nil, errors.New("failed"))
		if strings.Contains(out.String(), "hidden") || !json.Valid(out.Bytes()) {
			t.Errorf("%T: %s", m, out.String())
		}
	})
}

func TestSampling(t *testing.T) {
	get, put := &rpcpb.RangeRequest{}, &rpcpb.PutRequest{}
	reading := &rpcpb.TxnRequest{Success: []*rpcpb.RequestOp{{Request: &rpcpb.RequestOp_RequestRange{RequestRange: get}}}}
	denied := status.Error(codes.PermissionDenied, "no")
	for _, test := range []struct {
		reads, writes uint64
		method        string
		req           any
		err           error
		want          int // lines of 100 calls
	}{
		{0, 1, "/etcdserverpb.KV/Range", get, nil, 0},
		{10, 1, "/etcdserverpb.KV/Range", get, nil, 10},
		{0, 1, "/etcdserverpb.KV/Range", get, denied, 100},
		{0, 1, "/etcdserverpb.KV/Txn", reading, nil, 0},
		{1, 0, "/etcdserverpb.KV/Put", put, nil, 0},
		{1, 100, "/etcdserverpb.KV/Put", put, nil, 1},
		{0, 0, "/etcdserverpb.Auth/UserAdd", &rpcpb.AuthUserAddRequest{}, nil, 100},
		{0, 0, "/etcdserverpb.Maintenance/Snapshot", &rpcpb.SnapshotRequest{}, nil, 100},
		{0, 0, "/etcdserverpb.Maintenance/Alarm", &rpcpb.AlarmRequest{}, nil, 0},
		{0, 0, "/grpc.health.v1.Health/Check", nil, nil, 0}, // needs no credentials, and is frequent
	} {
		var out bytes.Buffer
		l := newLog(&out, test.reads, test.writes)
		for range 100 {
			l.Call(context.Background(), test.method, test.req, nil, test.err)
		}
		if got := bytes.Count(out.Bytes(), []byte("\n")); got != test.want {
			t.Errorf("%+v: %d lines", test, got)
		}
	}
}

// The size of a line has a limit, for any request.
func TestLimits(t *testing.T) {
	long := bytes.Repeat([]byte{0xff}, 1<<20)
	txn := &rpcpb.TxnRequest{}
	for range 1000 {
		txn.Success = append(txn.Success, &rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestPut{RequestPut: &rpcpb.PutRequest{Key: long}}})
	}
	for range 20 {
		txn = &rpcpb.TxnRequest{Success: []*rpcpb.RequestOp{{Request: &rpcpb.RequestOp_RequestTxn{RequestTxn: txn}}}}
	}
	deep := txn
	for range 18 {
		txn = txn.Success[0].GetRequestTxn()
	}
	for _, r := range []*rpcpb.TxnRequest{txn, deep} {
		var out bytes.Buffer
		newLog(&out, 1, 1).Call(context.Background(), "/etcdserverpb.KV/Txn", r, nil, nil)
		if out.Len() == 0 || out.Len() > 200<<10 || !json.Valid(out.Bytes()) {
			t.Errorf("a line has %d bytes", out.Len())
		}
	}
}

func TestStreams(t *testing.T) {
	var out bytes.Buffer
	l := newLog(&out, 1, 1)
	ctx := context.Background()
	l.Message(ctx, "/etcdserverpb.Watch/Watch", &rpcpb.WatchRequest{RequestUnion: &rpcpb.WatchRequest_CreateRequest{
		CreateRequest: &rpcpb.WatchCreateRequest{Key: []byte("a"), RangeEnd: []byte("b")}}})
	l.streamEnd(ctx, "/etcdserverpb.Watch/Watch", nil, nil)
	l.streamEnd(ctx, "/etcdserverpb.Watch/Watch", nil, status.Error(codes.Canceled, "gone"))
	l.streamEnd(ctx, "/etcdserverpb.Watch/Watch", nil, status.Error(codes.Unauthenticated, "who?"))
	want := `{"time":"2026-01-02T12:00:00.000000Z","method":"/etcdserverpb.Watch/Watch","request":{"create_request":{"key":"a","range_end":"b"}}}
{"time":"2026-01-02T12:00:00.000000Z","method":"/etcdserverpb.Watch/Watch","code":"Unauthenticated","error":"who?"}
`
	if out.String() != want {
		t.Errorf("got\n%s\nwant\n%s", out.String(), want)
	}
}

func TestNilLog(t *testing.T) {
	var l *AuditLog
	l.Call(context.Background(), "x", &authpb.User{}, nil, nil)
	l.Message(context.Background(), "x", nil)
	l.streamEnd(context.Background(), "x", nil, errors.New("x"))
}

// A client without credentials cannot displace the lines about others.
func TestFloodOfFailures(t *testing.T) {
	var out bytes.Buffer
	l := newLog(&out, 0, 1)
	for range 5000 {
		l.Call(context.Background(), "/etcdserverpb.KV/Range", &rpcpb.RangeRequest{}, nil, status.Error(codes.Unauthenticated, "no"))
		l.Call(context.Background(), "/etcdserverpb.Auth/Authenticate", &rpcpb.AuthenticateRequest{}, nil, status.Error(codes.InvalidArgument, "no"))
	}
	if n := bytes.Count(out.Bytes(), []byte("\n")); n != failuresAtOnce {
		t.Errorf("%d lines", n)
	}
	out.Reset()
	l.Call(context.Background(), "/etcdserverpb.KV/Put", &rpcpb.PutRequest{}, &rpcpb.PutResponse{}, nil)
	if !strings.Contains(out.String(), `"omitted":9000`) {
		t.Errorf("got %s", out.String())
	}
}

// A password in the metadata is a login, so its failure is logged although reads are not.
func TestWrongPasswordInMetadata(t *testing.T) {
	var out bytes.Buffer
	l := NewAuditLog(AuditOptions{Out: &out})
	ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs(headers.User, "guesser", headers.Password, "secret"))
	l.Call(ctx, services.Diagnostics_Describe_FullMethodName, nil, nil, nil)
	l.Call(ctx, services.Diagnostics_Describe_FullMethodName, nil, nil, status.Error(codes.InvalidArgument, "authentication failed"))
	if got := out.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, `"request":{"name":"guesser"}`) || strings.Contains(got, "secret") {
		t.Error(got)
	}
}
