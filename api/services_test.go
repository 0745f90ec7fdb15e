package api_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/api/services"
)

// ownMethods are the methods of coordd's own services, in the form of testdata/methods.txt.
var ownMethods = []string{
	"/coordd.Locks/Hold coordd.native.HoldRequest stream:coordd.native.HoldResponse",
	"/coordd.Locks/List coordd.native.ListLocksRequest coordd.native.ListLocksResponse",
	"/coordd.Elections/Observe coordd.native.ObserveRequest stream:coordd.native.ObserveResponse",
	"/coordd.History/Times coordd.native.TimesRequest coordd.native.TimesResponse",
	"/coordd.History/RevisionAt coordd.native.RevisionAtRequest coordd.native.RevisionAtResponse",
	"/coordd.Quotas/Set coordd.native.SetQuotaRequest coordd.native.SetQuotaResponse",
	"/coordd.Quotas/Delete coordd.native.DeleteQuotaRequest coordd.native.DeleteQuotaResponse",
	"/coordd.Quotas/List coordd.native.ListQuotasRequest coordd.native.ListQuotasResponse",
	"/coordd.Owners/Set coordd.native.SetOwnerRequest coordd.native.SetOwnerResponse",
	"/coordd.Owners/List coordd.native.ListOwnersRequest coordd.native.ListOwnersResponse",
	"/coordd.Credentials/Get coordd.native.GenerationRequest coordd.native.GenerationResponse",
	"/coordd.Credentials/Issue coordd.native.GenerationRequest coordd.native.GenerationResponse",
	"/coordd.Credentials/Revoke coordd.native.RevokeGenerationRequest coordd.native.GenerationResponse",
	"/coordd.Diagnostics/Describe coordd.native.DescribeRequest coordd.native.DescribeResponse",
	"/coordd.Diagnostics/Activity coordd.native.ActivityRequest coordd.native.ActivityResponse",
	"/coordd.Calls/Begin coordd.native.BeginRequest coordd.native.BeginResponse",
	"/coordd.Calls/Put coordd.rpc.PutRequest coordd.rpc.PutResponse",
	"/coordd.Calls/DeleteRange coordd.rpc.DeleteRangeRequest coordd.rpc.DeleteRangeResponse",
	"/coordd.Calls/Txn coordd.rpc.TxnRequest coordd.rpc.TxnResponse",
	"/coordd.Calls/Batch stream:coordd.native.BatchRequest stream:coordd.native.BatchResponse",
	"/coordd.peer.Peer/Snapshot stream:coordd.peer.SnapshotChunk coordd.peer.SnapshotAck",
	"/coordd.peer.Peer/LeaseKeepAlive coordd.peer.LeaseKeepAliveRequest coordd.peer.LeaseKeepAliveResponse",
	"/coordd.peer.Peer/LeaseTimeToLive coordd.rpc.LeaseTimeToLiveRequest coordd.rpc.LeaseTimeToLiveResponse",
	"/coordd.peer.Peer/Promote coordd.peer.PromoteRequest coordd.peer.PromoteResponse",
	"/coordd.peer.Peer/HashKV coordd.rpc.HashKVRequest coordd.rpc.HashKVResponse",
	"/coordd.peer.Peer/Windows coordd.peer.WindowsRequest coordd.peer.WindowsResponse",
	"/coordd.peer.Peer/Data coordd.peer.DataRequest stream:coordd.peer.SnapshotChunk",
	"/coordd.peer.Peer/Info coordd.peer.InfoRequest coordd.peer.InfoResponse",
	"/coordd.peer.Peer/Found coordd.peer.FoundRequest coordd.peer.FoundResponse",
	"/coordd.peer.Peer/Join coordd.peer.JoinRequest coordd.peer.JoinResponse",
}

// TestServerMethods compares the methods of a server with all services with the table.
func TestServerMethods(t *testing.T) {
	s := grpc.NewServer()
	services.RegisterKVServer(s, services.UnimplementedKVServer{})
	services.RegisterWatchServer(s, services.UnimplementedWatchServer{})
	services.RegisterLeaseServer(s, services.UnimplementedLeaseServer{})
	services.RegisterClusterServer(s, services.UnimplementedClusterServer{})
	services.RegisterMaintenanceServer(s, services.UnimplementedMaintenanceServer{})
	services.RegisterAuthServer(s, services.UnimplementedAuthServer{})
	services.RegisterLockServer(s, services.UnimplementedLockServer{})
	services.RegisterElectionServer(s, services.UnimplementedElectionServer{})
	services.RegisterLocksServer(s, services.UnimplementedLocksServer{})
	services.RegisterElectionsServer(s, services.UnimplementedElectionsServer{})
	services.RegisterHistoryServer(s, services.UnimplementedHistoryServer{})
	services.RegisterOwnersServer(s, services.UnimplementedOwnersServer{})
	services.RegisterCredentialsServer(s, services.UnimplementedCredentialsServer{})
	services.RegisterQuotasServer(s, services.UnimplementedQuotasServer{})
	services.RegisterDiagnosticsServer(s, services.UnimplementedDiagnosticsServer{})
	services.RegisterCallsServer(s, services.UnimplementedCallsServer{})
	services.RegisterPeerServer(s, services.UnimplementedPeerServer{})
	var got, want []string
	for name, info := range s.GetServiceInfo() {
		for _, m := range info.Methods {
			got = append(got, fmt.Sprintf("/%s/%s %t %t", name, m.Name, m.IsClientStream, m.IsServerStream))
		}
	}
	for _, line := range append(readLines(t, "testdata/methods.txt"), ownMethods...) {
		parts := strings.Fields(line)
		// In the table, streams of requests and of responses have the prefix "stream:".
		want = append(want, fmt.Sprintf("%s %t %t", parts[0], strings.HasPrefix(parts[1], "stream:"), strings.HasPrefix(parts[2], "stream:")))
	}
	compareLines(t, got, want)
}

// compareLines fails the test if the two lists are not equal.
func compareLines(t *testing.T, got, want []string) {
	t.Helper()
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("got:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// errRecorded is the error of all calls on a recorder.
var errRecorded = errors.New("recorded")

// recorder is a connection that records the names of called methods.
type recorder struct{ method string }

func (r *recorder) Invoke(_ context.Context, method string, _, _ any, _ ...grpc.CallOption) error {
	r.method = method
	return errRecorded
}

func (r *recorder) NewStream(_ context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	r.method = method
	return nil, errRecorded
}

// TestClientMethods calls every method of every client. It compares the names on the wire and the
// types of requests and responses with the table.
func TestClientMethods(t *testing.T) {
	r := &recorder{}
	clients := []any{
		services.NewKVClient(r), services.NewWatchClient(r), services.NewLeaseClient(r), services.NewClusterClient(r),
		services.NewMaintenanceClient(r), services.NewAuthClient(r), services.NewLockClient(r), services.NewElectionClient(r),
		services.NewLocksClient(r), services.NewElectionsClient(r), services.NewHistoryClient(r), services.NewDiagnosticsClient(r), services.NewCallsClient(r), services.NewPeerClient(r),
		services.NewQuotasClient(r), services.NewOwnersClient(r), services.NewCredentialsClient(r),
	}
	var got []string
	for _, client := range clients {
		v := reflect.ValueOf(client)
		for i := range v.NumMethod() {
			got = append(got, describeCall(t, r, v.Method(i)))
		}
	}
	compareLines(t, got, append(readLines(t, "testdata/methods.txt"), ownMethods...))
}

// describeCall calls a method of a client and returns its description in the form of
// testdata/methods.txt.
func describeCall(t *testing.T, r *recorder, call reflect.Value) string {
	t.Helper()
	typ := call.Type() // func(ctx, [request,] ...CallOption) (response or stream, error)
	args := []reflect.Value{reflect.ValueOf(context.Background())}
	var request, answer string
	if typ.NumIn() == 3 {
		args = append(args, reflect.New(typ.In(1).Elem()))
		request = messageName(typ.In(1))
	}
	results := call.Call(args)
	if err, _ := results[1].Interface().(error); !errors.Is(err, errRecorded) {
		t.Fatalf("a call of %v gave %v", typ, err)
	}
	out := typ.Out(0)
	switch {
	case out.Kind() == reflect.Pointer:
		answer = messageName(out)
	default:
		if send, ok := out.MethodByName("Send"); ok {
			request = "stream:" + messageName(send.Type.In(0))
		}
		if recv, ok := out.MethodByName("Recv"); ok {
			answer = "stream:" + messageName(recv.Type.Out(0))
		} else if recv, ok := out.MethodByName("CloseAndRecv"); ok {
			answer = messageName(recv.Type.Out(0))
		}
	}
	return strings.Join([]string{r.method, request, answer}, " ")
}

// messageName returns the full name of the message with the Go type typ, which is a pointer.
func messageName(typ reflect.Type) string {
	return string(reflect.New(typ.Elem()).Interface().(proto.Message).ProtoReflect().Descriptor().FullName())
}

// TestHTTPPaths compares the paths for JSON with the table of methods. All methods of the v3 API have a
// path, except RangeStream.
func TestHTTPPaths(t *testing.T) {
	got := []string{"/etcdserverpb.KV/RangeStream coordd.rpc.RangeRequest stream:coordd.rpc.RangeStreamResponse"}
	for _, p := range services.HTTPPaths() {
		kind := map[bool]string{true: "stream:"}
		name := func(m proto.Message) string { return string(m.ProtoReflect().Descriptor().FullName()) }
		got = append(got, fmt.Sprintf("%s %s%s %s%s", p.Method, kind[p.Requests], name(p.Request), kind[p.Responses], name(p.Response)))
	}
	slices.Sort(got)
	compareLines(t, slices.Compact(got), readLines(t, "testdata/methods.txt"))
}
