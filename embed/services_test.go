package embed

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/reflection"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/secret"
)

// gogoMessage has the methods that gogo's generator writes. Only they can encode it, as with a custom type.
type gogoMessage struct{ data []byte }

func (m *gogoMessage) Reset()                   { *m = gogoMessage{} }
func (m *gogoMessage) String() string           { return string(m.data) }
func (m *gogoMessage) ProtoMessage()            {}
func (m *gogoMessage) Marshal() ([]byte, error) { return m.data, nil }

func (m *gogoMessage) Unmarshal(data []byte) error {
	m.data = append(m.data, data...)
	return nil
}

// hostService returns a Config.Services. Its method Ask has standard messages, and calls answer. Its stream Echo has
// gogo's messages, and ignores its context.
func hostService(
	answer func(ctx context.Context, conn grpc.ClientConnInterface, question string) (string, error),
) func(*grpc.Server, grpc.ClientConnInterface) {
	echo := func(_ any, stream grpc.ServerStream) error {
		for {
			m := new(gogoMessage)
			if err := stream.RecvMsg(m); err != nil {
				return err
			}
			if err := stream.SendMsg(m); err != nil {
				return err
			}
		}
	}
	return func(server *grpc.Server, conn grpc.ClientConnInterface) {
		ask := func(_ any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
			question := new(wrapperspb.StringValue)
			if err := decode(question); err != nil {
				return nil, err
			}
			return intercept(ctx, question, new(grpc.UnaryServerInfo), func(ctx context.Context, _ any) (any, error) {
				text, err := answer(ctx, conn, question.Value)
				return wrapperspb.String(text), err
			})
		}
		server.RegisterService(&grpc.ServiceDesc{
			ServiceName: "test.Host",
			Methods:     []grpc.MethodDesc{{MethodName: "Ask", Handler: ask}},
			Streams: []grpc.StreamDesc{{
				StreamName:    "Echo",
				Handler:       echo,
				ClientStreams: true,
				ServerStreams: true,
			}},
		}, nil)
	}
}

// storeQuestion stores the question. It answers with the name in the caller's certificate, or else with the question.
func storeQuestion(ctx context.Context, conn grpc.ClientConnInterface, question string) (string, error) {
	_, err := services.NewKVClient(conn).Put(ctx, &rpcpb.PutRequest{Key: []byte("k"), Value: []byte(question)})
	caller, _ := peer.FromContext(ctx)
	if info, ok := caller.AuthInfo.(credentials.TLSInfo); ok {
		return info.State.PeerCertificates[0].Subject.CommonName, err
	}
	return question, err
}

func askHost(ctx context.Context, cc *grpc.ClientConn, question string) (string, error) {
	answer := new(wrapperspb.StringValue)
	err := cc.Invoke(ctx, "/test.Host/Ask", wrapperspb.String(question), answer)
	return answer.Value, err
}

// openEcho returns a stream whose handler runs.
func openEcho(t *testing.T, cc *grpc.ClientConn) grpc.ClientStream {
	t.Helper()
	desc := &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
	stream := must.Get(cc.NewStream(t.Context(), desc, "/test.Host/Echo"))(t)
	wantEcho(t, stream, "hello")
	return stream
}

func wantEcho(t *testing.T, stream grpc.ClientStream, text string) {
	t.Helper()
	must.OK(t, stream.SendMsg(&gogoMessage{[]byte(text)}))
	got := new(gogoMessage)
	must.OK(t, stream.RecvMsg(got))
	if got.String() != text {
		t.Errorf("the echo of %.20q is %.20q", text, got)
	}
}

func dialPort(t *testing.T, n *Node, creds credentials.TransportCredentials) *grpc.ClientConn {
	_, address, _ := strings.Cut(n.ClientURLs()[0], "://")
	cc := must.Get(grpc.NewClient(address, grpc.WithTransportCredentials(creds)))(t)
	t.Cleanup(func() { _ = cc.Close() })
	return cc
}

func TestServicesShareThePort(t *testing.T) {
	cfg := NewTestConfig(t.TempDir())
	cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
	cfg.Services = hostService(storeQuestion)
	n := ready(t, start(t, cfg))
	ctx := testContext(t)
	for _, cc := range []*grpc.ClientConn{embedDial(t, n), dialPort(t, n, insecure.NewCredentials())} {
		stream := openEcho(t, cc)
		for _, size := range []int{0, 10, 300_000} {
			text := strings.Repeat("x", size)
			wantEcho(t, stream, text)
			answer := must.Get(askHost(ctx, cc, text))(t)
			stored := must.Get(services.NewKVClient(cc).Range(ctx, &rpcpb.RangeRequest{Key: []byte("k")}))(t)
			if answer != text || string(stored.Kvs[0].Value) != text {
				t.Errorf("of %d bytes, %d were returned and %d stored", size, len(answer), len(stored.Kvs[0].Value))
			}
		}
		if _, err := askHost(ctx, cc, strings.Repeat("x", 3<<20)); status.Code(err) != codes.ResourceExhausted {
			t.Errorf("a request above MaxRequestBytes: %v", err)
		}
	}
}

func TestServicesNeedCertificatesButNoLogin(t *testing.T) {
	secrets := secret.New()
	cfg := secretMembers(t, 1, secrets)[0]
	cfg.Services = hostService(storeQuestion)
	n := ready(t, start(t, cfg))
	ctx := testContext(t)

	anonymous := embedDial(t, n)
	must.Get(askHost(ctx, anonymous, "hello"))(t)
	_, err := services.NewKVClient(anonymous).Range(ctx, &rpcpb.RangeRequest{Key: []byte("k")})
	if !errors.Is(grpcerr.FromStatus(err), errs.ErrUserEmpty) {
		t.Errorf("a read without a login: %v", err)
	}

	dir := t.TempDir()
	folder := must.Get(secret.ReadFile(dir))(t)
	folder = must.Get(folder.Renew(secret.FolderOrder{Claim: newUser(t, n, "shop"), Set: setOf(t, secrets)}))(t)
	must.OK(t, folder.Write())
	files := transport.TLSOptions{TrustedCAFile: filepath.Join(dir, secret.CAFile)}
	connect := func() *grpc.ClientConn { return dialPort(t, n, must.Get(files.Client())(t).Credentials()) }
	if _, err := askHost(ctx, connect(), "who"); status.Code(err) != codes.Unavailable {
		t.Errorf("a call without a certificate: %v", err)
	}
	files.CertFile = filepath.Join(dir, secret.CertFile)
	files.KeyFile = filepath.Join(dir, secret.KeyFile)
	cc := connect()
	if name := must.Get(askHost(ctx, cc, "who"))(t); name != "shop" {
		t.Errorf("the service sees the caller %q", name)
	}
	openEcho(t, cc)

	must.Get(n.Client().Users().Delete(ctx, "shop"))(t)
	awaitTrue(t, "the refusal of a deleted user", func() bool {
		_, err := askHost(ctx, cc, "who")
		return status.Code(err) == codes.Unavailable
	})
}

func TestServicesOfTheSameName(t *testing.T) {
	cfg := NewTestConfig(t.TempDir())
	cfg.Services = func(s *grpc.Server, _ grpc.ClientConnInterface) {
		healthpb.RegisterHealthServer(s, healthpb.UnimplementedHealthServer{})
	}
	if _, err := Start(testContext(t), cfg); err == nil || !strings.Contains(err.Error(), "grpc.health.v1.Health") {
		t.Fatalf("got %v", err)
	}

	cfg.Services = func(s *grpc.Server, conn grpc.ClientConnInterface) {
		hostService(storeQuestion)(s, conn)
		reflection.Register(s)
	}
	cc := embedDial(t, ready(t, start(t, cfg)))
	stream := must.Get(reflectionpb.NewServerReflectionClient(cc).ServerReflectionInfo(testContext(t)))(t)
	list := new(reflectionpb.ServerReflectionRequest_ListServices)
	must.OK(t, stream.Send(&reflectionpb.ServerReflectionRequest{MessageRequest: list}))
	got := fmt.Sprint(must.Get(stream.Recv())(t))
	if !strings.Contains(got, "test.Host") || !strings.Contains(got, "etcdserverpb.KV") {
		t.Errorf("reflection lists %s", got)
	}
}

func TestServicesWaitForTheMember(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	cfg := memberConfig(t, NewNetwork(), t.TempDir(), 0)
	cfg.Logger = zap.NewNop()
	cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
	cfg.Services = hostService(storeQuestion)
	_, err := askHost(testContext(t), dialPort(t, start(t, cfg), insecure.NewCredentials()), "hello")
	if status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), errs.NotReady) {
		t.Errorf("got %v", err)
	}
}

func TestServicesCountAsUseOfConnections(t *testing.T) {
	cfg := NewTestConfig(t.TempDir())
	cfg.Logger = zap.NewNop()
	cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
	cfg.Services = hostService(storeQuestion)
	actual := openFilesLimit
	openFilesLimit = func() (uint64, bool) { return 180, true } // room for 45 connections
	n := ready(t, start(t, cfg))
	openFilesLimit = actual

	stream := openEcho(t, dialPort(t, n, insecure.NewCredentials()))
	for range 50 {
		must.Get(askHost(testContext(t), dialPort(t, n, insecure.NewCredentials()), "hello"))(t)
	}
	wantEcho(t, stream, "the oldest connection is still open")
}

func TestServicesAtClose(t *testing.T) {
	for name, c := range map[string]struct {
		handler  func(ctx context.Context, n *Node)
		code     codes.Code
		took     time.Duration
		warnings int
	}{
		"finishes":    {func(context.Context, *Node) { time.Sleep(time.Second) }, codes.OK, time.Second, 0},
		"is canceled": {func(ctx context.Context, _ *Node) { <-ctx.Done() }, codes.Unavailable, drainTimeout, 0},
		"calls Close": {func(_ context.Context, n *Node) { _ = n.Close() }, codes.Unavailable, 2 * drainTimeout, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				core, logs := observer.New(zap.WarnLevel)
				cfg := NewTestConfig(t.TempDir())
				cfg.Logger = zap.New(core)
				node := make(chan *Node)
				cfg.Services = hostService(func(ctx context.Context, _ grpc.ClientConnInterface, _ string) (string, error) {
					c.handler(ctx, <-node)
					return "", nil
				})
				n := ready(t, start(t, cfg))
				cc := embedDial(t, n)
				stream := openEcho(t, cc)
				result := make(chan error)
				go func() {
					_, err := askHost(t.Context(), cc, "hello")
					result <- err
				}()
				node <- n

				begin := time.Now()
				must.OK(t, n.Close())
				if took := time.Since(begin); took.Truncate(time.Second) != c.took {
					t.Errorf("Close took %v, want %v", took, c.took)
				}
				if err := <-result; status.Code(err) != c.code {
					t.Errorf("the call ended with %v", err)
				}
				if err := stream.RecvMsg(new(gogoMessage)); !errors.Is(grpcerr.FromStatus(err), errs.ErrStopped) {
					t.Errorf("the stream ended with %v", err)
				}
				if logs.FilterMessageSnippet("Config.Services").Len() != c.warnings {
					t.Errorf("the log has %v", logs.All())
				}
			})
		})
	}
}

func TestServicesInterceptorSeesOnlyTheProgram(t *testing.T) {
	cfg := NewTestConfig(t.TempDir())
	cfg.Services = hostService(func(context.Context, grpc.ClientConnInterface, string) (string, error) { panic("bug") })
	cfg.ServicesUnaryInterceptor = func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (_ any, err error) {
		defer func() { err = status.Errorf(codes.Internal, "%v", recover()) }()
		return next(ctx, req)
	}
	cc := embedDial(t, ready(t, start(t, cfg)))
	if _, err := askHost(testContext(t), cc, "hello"); status.Convert(err).Message() != "bug" {
		t.Errorf("got %v", err)
	}
	must.Get(services.NewKVClient(cc).Range(testContext(t), &rpcpb.RangeRequest{Key: []byte("k")}))(t)
}

func TestServicesInterruptedStreamIsNotComplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := NewTestConfig(t.TempDir())
		cfg.Services = hostService(storeQuestion)
		cfg.ServicesStreamInterceptor = func(_ any, ss grpc.ServerStream, _ *grpc.StreamServerInfo, _ grpc.StreamHandler) error {
			err := ss.SendMsg(&gogoMessage{[]byte("hello")})
			<-ss.Context().Done()
			return err
		}
		n := ready(t, start(t, cfg))
		stream := openEcho(t, embedDial(t, n))

		// The later steps of Close would race with the handler.
		n.drain.run()
		if err := stream.RecvMsg(new(gogoMessage)); status.Code(err) != codes.Unavailable {
			t.Errorf("the stream ended with %v", err)
		}
	})
}
