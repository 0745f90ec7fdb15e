package rpc

import (
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/pkg/transport"
)

// Handlers get the verified certificate of a client, also from credentials that track connections.
func TestHandlersSeeCertificate(t *testing.T) {
	ca := testcert.New(t)
	server, me := ca.Issue(t.TempDir(), "server", "127.0.0.1"), ca.Issue(t.TempDir(), "alice")
	served, err := transport.TLSOptions{CertFile: server.CertFile, KeyFile: server.KeyFile, TrustedCAFile: ca.File}.Server()
	if err != nil {
		t.Fatal(err)
	}
	own, err := transport.TLSOptions{CertFile: me.CertFile, KeyFile: me.KeyFile, TrustedCAFile: ca.File}.Client()
	if err != nil {
		t.Fatal(err)
	}
	ln, err := transport.Listen(t.Context(), "https://127.0.0.1:0", transport.WithTLS(served))
	if err != nil {
		t.Fatal(err)
	}
	seen := make(chan string, 1)
	g := grpc.NewServer(grpc.Creds(serve(t, nil).TrackConnections(transport.Credentials())), grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error {
		name := "no certificate"
		if p, ok := peer.FromContext(s.Context()); ok {
			if info, ok := p.AuthInfo.(credentials.TLSInfo); ok && len(info.State.VerifiedChains) > 0 {
				name = info.State.VerifiedChains[0][0].Subject.CommonName
			}
		}
		seen <- name
		return nil
	}))
	go func() { _ = g.Serve(ln) }()
	defer g.Stop()
	cc, err := grpc.NewClient(ln.Addr().String(), grpc.WithTransportCredentials(own.Credentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer cc.Close()
	if _, err := cc.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true}, "/any/method"); err != nil {
		t.Fatal(err)
	}
	if got := <-seen; got != "alice" {
		t.Errorf("the handler saw %s", got)
	}
}
