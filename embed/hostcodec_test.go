package embed

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testcert"
)

// jsonCodec has gRPC's first interface of codecs.
type jsonCodec struct{}

func (jsonCodec) Name() string                       { return "test-json" }
func (jsonCodec) Marshal(v any) ([]byte, error)      { return json.Marshal(v) }
func (jsonCodec) Unmarshal(data []byte, v any) error { return json.Unmarshal(data, v) }

// markedCodec has the second interface. It puts a byte before the encoding of protobuf.
type markedCodec struct{ name string }

func (c markedCodec) Name() string { return c.name }

func (markedCodec) Marshal(v any) (mem.BufferSlice, error) {
	data, err := proto.Marshal(v.(proto.Message))
	return mem.BufferSlice{mem.SliceBuffer("!"), mem.SliceBuffer(data)}, err
}

func (markedCodec) Unmarshal(data mem.BufferSlice, v any) error {
	rest, ok := strings.CutPrefix(string(data.Materialize()), "!")
	if !ok {
		return errors.New("the mark is missing")
	}
	return proto.Unmarshal([]byte(rest), v.(proto.Message))
}

// renamedCodec sends the encoding of a codec under another name.
type renamedCodec struct {
	encoding.CodecV2
	name string
}

func (c renamedCodec) Name() string { return c.name }

// observeCall returns what a handler sees of its call, without what differs between any two servers.
func observeCall(ctx context.Context, question string) (*wrapperspb.StringValue, error) {
	p, _ := peer.FromContext(ctx)
	identity := fmt.Sprintf("%T", p.AuthInfo)
	if info, ok := p.AuthInfo.(credentials.TLSInfo); ok {
		s := info.State
		identity += fmt.Sprint(info.SecurityLevel, info.SPIFFEID, len(s.VerifiedChains), s.NegotiatedProtocol)
	}
	md, _ := metadata.FromIncomingContext(ctx)
	md.Delete(":authority")
	method, _ := grpc.Method(ctx)
	deadline, hasDeadline := ctx.Deadline()
	compressors, err := grpc.ClientSupportedCompressors(ctx)
	err = errors.Join(err,
		grpc.SetHeader(ctx, metadata.Pairs("header", "h")),
		grpc.SetTrailer(ctx, metadata.Pairs("trailer-bin", "\x00t")))
	switch question {
	case "fail":
		detailed, _ := status.New(codes.NotFound, "no such thing").WithDetails(wrapperspb.String("detail"))
		return nil, detailed.Err()
	case "compress":
		err = errors.Join(err, grpc.SetSendCompressor(ctx, gzip.Name))
	}
	return wrapperspb.String(fmt.Sprintf("%s %s from %T to %T by %s with %v %v, deadline %v %v", method, question,
		p.Addr, p.LocalAddr, identity, md, compressors, hasDeadline, time.Until(deadline) > 24*time.Hour)), err
}

// observerService has the form of generated code. All servers share it.
var observerService = grpc.ServiceDesc{
	ServiceName: "test.Observer",
	Methods: []grpc.MethodDesc{{
		MethodName: "Unary",
		Handler: func(_ any, ctx context.Context, decode func(any) error, i grpc.UnaryServerInterceptor) (any, error) {
			question := new(wrapperspb.StringValue)
			if err := decode(question); err != nil {
				return nil, err
			}
			handler := func(ctx context.Context, _ any) (any, error) { return observeCall(ctx, question.Value) }
			if i == nil {
				return handler(ctx, question)
			}
			return i(ctx, question, new(grpc.UnaryServerInfo), handler)
		},
	}},
	Streams: []grpc.StreamDesc{{
		StreamName:    "Stream",
		ClientStreams: true,
		ServerStreams: true,
		Handler: func(_ any, ss grpc.ServerStream) error {
			question := new(wrapperspb.StringValue)
			if err := ss.RecvMsg(question); err != nil {
				return err
			}
			answer, err := observeCall(ss.Context(), question.Value)
			if err != nil {
				return err
			}
			return ss.SendMsg(answer)
		},
	}},
}

// observedCall is a call of observerService.
type observedCall struct {
	question string
	timeout  time.Duration
	option   grpc.CallOption
	code     codes.Code
}

// run makes the call, and returns all that its handler and its client have seen.
func (c observedCall) run(t *testing.T, cc *grpc.ClientConn, method string) string {
	ctx := metadata.AppendToOutgoingContext(t.Context(), "k", "1", "k", "2", "k-bin", "\xff", "token", "not ours")
	if c.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.timeout)
		defer cancel()
	}
	var options []grpc.CallOption
	if c.option != nil {
		options = append(options, c.option)
	}
	stream := must.Get(cc.NewStream(ctx, &observerService.Streams[0], "/test.Observer/"+method, options...))(t)
	must.OK(t, stream.SendMsg(wrapperspb.String(c.question)))
	must.OK(t, stream.CloseSend())
	answer := new(wrapperspb.StringValue)
	err := stream.RecvMsg(answer)
	if err == nil {
		if end := stream.RecvMsg(answer); end != io.EOF {
			t.Errorf("%s ends with %v", method, end)
		}
	}
	if status.Code(err) != c.code {
		t.Errorf("%s fails with %v", method, err)
	}
	header, _ := stream.Header()
	return fmt.Sprint(answer.Value, header, stream.Trailer(), err, status.Convert(err).Details())
}

// spiffeClient returns a self-signed certificate with a SPIFFE ID, and its file.
func spiffeClient(t *testing.T) (tls.Certificate, string) {
	public, key, err := ed25519.GenerateKey(rand.Reader)
	must.OK(t, err)
	template := &x509.Certificate{
		NotAfter: time.Now().AddDate(1, 0, 0),
		URIs:     []*url.URL{{Scheme: "spiffe", Host: "example.com", Path: "/shop"}},
	}
	der := must.Get(x509.CreateCertificate(rand.Reader, template, template, public, key))(t)
	file := filepath.Join(t.TempDir(), "client.pem")
	must.OK(t, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, file
}

// plainAndMember serves observerService on a plain server and on a member, with the same scheme, and connects to both.
func plainAndMember(t *testing.T, scheme string) (plain, member *grpc.ClientConn) {
	network := "tcp"
	addresses := [2]string{"127.0.0.1:0", "127.0.0.1:0"}
	if strings.HasPrefix(scheme, "unix") {
		dir := must.Get(os.MkdirTemp("", "s"))(t) // the path of a socket must be short
		t.Cleanup(func() { _ = os.RemoveAll(dir) })
		network = "unix"
		addresses = [2]string{filepath.Join(dir, "plain"), filepath.Join(dir, "member")}
	}
	cfg := NewTestConfig(t.TempDir())
	cfg.ListenClientURLs = []string{scheme + "://" + addresses[1]}
	cfg.Services = func(s *grpc.Server, _ grpc.ClientConnInterface) { WithCodecs(s).RegisterService(&observerService, nil) }
	ofServer, ofClient := insecure.NewCredentials(), insecure.NewCredentials()
	if strings.HasSuffix(scheme, "s") {
		ca := testcert.New(t)
		own := ca.Issue(t.TempDir(), "server", "localhost")
		client, clientFile := spiffeClient(t)
		trusted := x509.NewCertPool()
		trusted.AppendCertsFromPEM(must.Get(os.ReadFile(ca.File))(t))
		trusted.AppendCertsFromPEM(must.Get(os.ReadFile(clientFile))(t))
		cfg.ClientTLS = TLSOptions{CertFile: own.CertFile, KeyFile: own.KeyFile, TrustedCAFile: clientFile}
		ofServer = credentials.NewTLS(&tls.Config{
			Certificates: []tls.Certificate{must.Get(tls.LoadX509KeyPair(own.CertFile, own.KeyFile))(t)},
			ClientCAs:    trusted,
			ClientAuth:   tls.RequireAndVerifyClientCert,
		})
		ofClient = credentials.NewTLS(&tls.Config{Certificates: []tls.Certificate{client}, RootCAs: trusted})
	}
	connect := func(address string) *grpc.ClientConn {
		dialer := grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, address)
		})
		cc := must.Get(grpc.NewClient("passthrough:///localhost", dialer, grpc.WithTransportCredentials(ofClient)))(t)
		t.Cleanup(func() { _ = cc.Close() })
		return cc
	}

	server := grpc.NewServer(grpc.Creds(ofServer))
	server.RegisterService(&observerService, nil)
	ln := must.Get(net.Listen(network, addresses[0]))(t)
	go func() { _ = server.Serve(ln) }() // ends with Stop
	t.Cleanup(server.Stop)
	_, address, _ := strings.Cut(ready(t, start(t, cfg)).ClientURLs()[0], "://")
	return connect(ln.Addr().String()), connect(address)
}

func TestServicesAsOnPlainGRPCServer(t *testing.T) {
	encoding.RegisterCodec(jsonCodec{})
	encoding.RegisterCodecV2(markedCodec{"test-marked"})
	standard := encoding.GetCodecV2("proto")
	calls := map[string]observedCall{
		"ordinary":            {},
		"deadline":            {timeout: time.Hour},
		"distant deadline":    {timeout: 48 * time.Hour},
		"error with details":  {question: "fail", code: codes.NotFound},
		"compressed request":  {option: grpc.UseCompressor(gzip.Name)},
		"compressed response": {question: "compress"},
		"codec":               {question: "q", option: grpc.CallContentSubtype("test-json")},
		"codec of version 2":  {question: "q", option: grpc.CallContentSubtype("test-marked")},
		"named protobuf":      {question: "q", option: grpc.CallContentSubtype("proto")},
		"unknown codec":       {question: "q", option: grpc.ForceCodecV2(renamedCodec{standard, "unknown"})},
		"wrong encoding":      {option: grpc.ForceCodecV2(renamedCodec{standard, "test-marked"}), code: codes.Internal},
	}
	for _, scheme := range []string{"http", "https", "unix", "unixs"} {
		t.Run(scheme, func(t *testing.T) {
			plain, member := plainAndMember(t, scheme)
			for name, c := range calls {
				for _, method := range []string{"Unary", "Stream"} {
					if got, want := c.run(t, member, method), c.run(t, plain, method); got != want {
						t.Errorf("%s: the member has\n%s\nand a plain server has\n%s", name, got, want)
					}
				}
			}
		})
	}
}

// The codec of a program may replace that of gRPC, but not that of the member.
func TestServicesWithReplacedGRPCCodec(t *testing.T) {
	standard := encoding.GetCodecV2("proto")
	encoding.RegisterCodecV2(markedCodec{"proto"})
	t.Cleanup(func() { encoding.RegisterCodecV2(standard) })
	plain, member := plainAndMember(t, "http")
	for _, method := range []string{"Unary", "Stream"} {
		c := observedCall{question: "q"}
		if got, want := c.run(t, member, method), c.run(t, plain, method); got != want {
			t.Errorf("the member has\n%s\nand a plain server has\n%s", got, want)
		}
	}
	put := &rpcpb.PutRequest{Key: []byte("k")}
	must.Get(services.NewKVClient(member).Put(testContext(t), put, grpc.ForceCodecV2(standard)))(t)
}

// Without WithCodecs, a unary call never gets another encoding than its client has asked for.
func TestServicesWithoutWithCodecs(t *testing.T) {
	standard := encoding.GetCodecV2("proto")
	t.Cleanup(func() { encoding.RegisterCodecV2(standard) })
	encoding.RegisterCodec(jsonCodec{})
	encoding.RegisterCodecV2(renamedCodec{standard, "test-renamed"})
	core, logs := observer.New(zap.WarnLevel)
	cfg := NewTestConfig(t.TempDir())
	cfg.Logger = zap.New(core)
	cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
	cfg.Services = func(s *grpc.Server, _ grpc.ClientConnInterface) { s.RegisterService(&observerService, nil) }
	address := strings.TrimPrefix(ready(t, start(t, cfg)).ClientURLs()[0], "http://")
	cc := must.Get(grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials())))(t)
	t.Cleanup(func() { _ = cc.Close() })
	wantWarnings := func(n int) {
		t.Helper()
		if got := logs.FilterMessageSnippet("codec does not apply").Len(); got != n {
			t.Errorf("got %d warnings, want %d", got, n)
		}
	}

	asJSON := grpc.CallContentSubtype("test-json")
	observedCall{question: "q"}.run(t, cc, "Unary")
	observedCall{question: "q", option: asJSON}.run(t, cc, "Stream")
	wantWarnings(0)

	encoding.RegisterCodecV2(renamedCodec{standard, "proto"})
	observedCall{question: "q"}.run(t, cc, "Unary")
	wantWarnings(1)

	observedCall{question: "q", option: asJSON, code: codes.Internal}.run(t, cc, "Unary")
	renamed := observedCall{question: "q", option: grpc.CallContentSubtype("test-renamed"), code: codes.Unimplemented}
	if got := renamed.run(t, cc, "Unary"); !strings.Contains(got, "embed.WithCodecs") {
		t.Errorf("the error lacks the next step: %s", got)
	}
	wantWarnings(1)
}
