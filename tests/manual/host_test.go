package manual

// This file has the code of docs/embedding.md for a program's own services and handlers.

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	pb "google.golang.org/grpc/interop/grpc_testing"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/embed"
)

// myService stores the payload of each call.
type myService struct {
	pb.UnimplementedTestServiceServer
	store grpc.ClientConnInterface
}

func (s *myService) UnaryCall(ctx context.Context, r *pb.SimpleRequest) (*pb.SimpleResponse, error) {
	_, err := services.NewKVClient(s.store).Put(ctx, &rpcpb.PutRequest{Key: []byte("last"), Value: r.Payload.Body})
	return &pb.SimpleResponse{Payload: r.Payload}, err
}

func newStatusHandler(grpc.ClientConnInterface) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "fine") })
}

func Example_hostServices() {
	withDir(func(ctx context.Context, dir string) error {
		cfg := embed.NewTestConfig(dir)
		cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
		cfg.Services = func(server *grpc.Server, conn grpc.ClientConnInterface) {
			pb.RegisterTestServiceServer(server, &myService{store: conn})
		}
		cfg.Handlers = map[string]func(conn grpc.ClientConnInterface) http.Handler{
			"/status": newStatusHandler,
		}
		node, err := embed.Start(ctx, cfg)
		if err != nil {
			return err
		}
		defer node.Close()
		if err := node.WaitReady(ctx); err != nil {
			return err
		}
		url := node.ClientURLs()[0]
		cc, err := grpc.NewClient(strings.TrimPrefix(url, "http://"), grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			return err
		}
		defer cc.Close()
		reply, err := pb.NewTestServiceClient(cc).UnaryCall(ctx, &pb.SimpleRequest{Payload: &pb.Payload{Body: []byte("hello")}})
		if err != nil {
			return err
		}
		page, err := http.Get(url + "/status")
		if err != nil {
			return err
		}
		defer page.Body.Close()
		body, err := io.ReadAll(page.Body)
		fmt.Printf("%s %s\n", reply.Payload.Body, body)
		return err
	})
	// Output: hello fine
}
