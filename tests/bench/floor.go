package main

import (
	"context"
	"errors"
	"net"
	"strconv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
)

// floorCommand is the first argument with which this program runs as a member of the system floor.
const floorCommand = "serve-floor"

var floorWorkloads = []string{"put-1", "put-64", "put-512", "get-64", "get-512", "sget-64", "mixed-64", "txn-64", "keepalive"}

// floor answers with constants. Its figures are the cost of gRPC itself, which limits every server
// that gets one gRPC call for each operation.
type floor struct {
	pb.UnimplementedKVServer
	pb.UnimplementedLeaseServer
	header *pb.ResponseHeader
	value  []byte
}

func (f floor) Range(_ context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	kv := &mvccpb.KeyValue{Key: r.Key, Value: f.value, CreateRevision: 1, ModRevision: 1, Version: 1}
	return &pb.RangeResponse{Header: f.header, Count: 1, Kvs: []*mvccpb.KeyValue{kv}}, nil
}

func (f floor) Put(context.Context, *pb.PutRequest) (*pb.PutResponse, error) {
	return &pb.PutResponse{Header: f.header}, nil
}

func (f floor) Txn(context.Context, *pb.TxnRequest) (*pb.TxnResponse, error) {
	return &pb.TxnResponse{Header: f.header, Succeeded: true}, nil
}

func (f floor) LeaseGrant(_ context.Context, r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	return &pb.LeaseGrantResponse{Header: f.header, ID: 1, TTL: r.TTL}, nil
}

func (f floor) LeaseKeepAlive(stream pb.Lease_LeaseKeepAliveServer) error {
	for {
		r, err := stream.Recv()
		if err == nil {
			err = stream.Send(&pb.LeaseKeepAliveResponse{Header: f.header, ID: r.ID, TTL: 60})
		}
		if err != nil {
			return nil // the client has ended the stream
		}
	}
}

func configureFloor(r *run, c *cluster) error {
	for _, m := range c.nodes {
		m.args = []string{floorCommand, m.address, strconv.Itoa(r.valueBytes)}
	}
	return nil
}

// serveFloor serves until the process is killed.
func serveFloor(args []string) error {
	if len(args) != 2 {
		return errors.New(floorCommand + " needs an address and the size of values")
	}
	size, err := strconv.ParseUint(args[1], 10, 24)
	if err != nil {
		return err
	}
	ln, err := net.Listen("tcp", args[0])
	if err != nil {
		return err
	}
	s := grpc.NewServer()
	f := floor{header: &pb.ResponseHeader{ClusterId: 1, MemberId: 1, Revision: 1, RaftTerm: 1}, value: []byte(letters(int(size)))}
	pb.RegisterKVServer(s, f)
	pb.RegisterLeaseServer(s, f)
	return s.Serve(ln)
}
