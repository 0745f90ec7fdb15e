package embed

import (
	"context"
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/testenv"
)

// A user leaks connections with watches. Another one at the same address still gets in, and nobody loses a watch.
func TestLeakedConnections(t *testing.T) {
	testenv.SkipLong(t)
	core, logs := observer.New(zap.WarnLevel)
	cfg := NewTestConfig(t.TempDir())
	cfg.Logger, cfg.ListenClientURLs = zap.New(core), []string{"http://127.0.0.1:0"}
	actual := openFilesLimit
	openFilesLimit = func() (uint64, bool) { return 180, true } // room for 45 connections
	n := ready(t, start(t, cfg))
	openFilesLimit = actual

	ctx, users := testContext(t), n.Client().Users()
	for _, name := range []string{"root", "bank"} {
		_, err := users.Add(ctx, name, "pw")
		wantNoError(t, err, "add user")
		_, err = users.GrantRole(ctx, name, "root")
		wantNoError(t, err, "grant role")
	}
	_, err := users.Enable(ctx)
	wantNoError(t, err, "enable authentication")
	as := func(name string) context.Context {
		resp, err := services.NewAuthClient(embedDial(t, n)).Authenticate(ctx, &rpcpb.AuthenticateRequest{Name: name, Password: "pw"})
		wantNoError(t, err, "log in")
		return metadata.AppendToOutgoingContext(ctx, "token", resp.GetToken())
	}
	watch := func(ctx context.Context) (services.Watch_WatchClient, error) {
		cc, err := grpc.NewClient(strings.TrimPrefix(n.ClientURLs()[0], "http://"), grpc.WithTransportCredentials(insecure.NewCredentials()))
		wantNoError(t, err, "connect")
		t.Cleanup(func() { _ = cc.Close() })
		w, err := services.NewWatchClient(cc).Watch(ctx)
		if err == nil {
			_ = w.Send(&rpcpb.WatchRequest{RequestUnion: &rpcpb.WatchRequest_CreateRequest{CreateRequest: &rpcpb.WatchCreateRequest{Key: []byte("k")}}}) // Recv has the error
			_, err = w.Recv()
		}
		return w, err
	}

	var watches []services.Watch_WatchClient
	bank := as("bank")
	for i := range 55 {
		w, err := watch(bank)
		if i < 39 {
			wantNoError(t, err, "watch far from the limit")
			watches = append(watches, w)
		} else if status.Code(err) != codes.Unavailable {
			t.Fatalf("watch %d: got %v, want a refusal", i, err)
		}
		if i == 30 && (logs.FilterMessageSnippet("open files").Len() > 0 || n.listeners.shares.Report() != nil) {
			t.Fatal("a lack of room is reported far from the limit")
		}
	}
	w, err := watch(as("root"))
	wantNoError(t, err, "watch of another user")
	c, err := client.New(n.ClientURLs(), client.WithCredentials("root", "pw"))
	wantNoError(t, err, "new client")
	defer c.Close()
	_, err = c.Put(ctx, "k", "v")
	wantNoError(t, err, "put of another user")
	for _, w := range append(watches, w) {
		if resp, err := w.Recv(); len(resp.GetEvents()) != 1 {
			t.Fatalf("a watch has got %v, %v", resp, err)
		}
	}
	d, err := c.Describe(ctx, "")
	wantNoError(t, err, "describe")
	lines := logs.FilterMessageSnippet("open files").All()
	if got := d.Members[0].Report.Crowding; got.GetClient() != "user bank" || len(lines) != 1 || lines[0].ContextMap()["client"] != "user bank" {
		t.Errorf("the report has %v, and the log %v", got, lines)
	}
}
