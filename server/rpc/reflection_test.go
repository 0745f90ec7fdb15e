package rpc

import (
	"context"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	alphapb "google.golang.org/grpc/reflection/grpc_reflection_v1alpha"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

// describeService asks the reflection service for a service, and returns its descriptor.
func describeService(ctx context.Context, conn grpc.ClientConnInterface, service protoreflect.FullName) (protoreflect.ServiceDescriptor, error) {
	stream, err := reflectionpb.NewServerReflectionClient(conn).ServerReflectionInfo(ctx)
	if err != nil {
		return nil, err
	}
	err = stream.Send(&reflectionpb.ServerReflectionRequest{
		MessageRequest: &reflectionpb.ServerReflectionRequest_FileContainingSymbol{FileContainingSymbol: string(service)},
	})
	if err != nil {
		return nil, err
	}
	resp, err := stream.Recv()
	if err != nil {
		return nil, err
	}
	if e := resp.GetErrorResponse(); e != nil {
		return nil, status.Error(codes.Code(e.GetErrorCode()), e.GetErrorMessage())
	}
	var set descriptorpb.FileDescriptorSet
	for _, data := range resp.GetFileDescriptorResponse().GetFileDescriptorProto() {
		f := new(descriptorpb.FileDescriptorProto)
		if err := proto.Unmarshal(data, f); err != nil {
			return nil, err
		}
		set.File = append(set.File, f)
	}
	files, err := protodesc.NewFiles(&set)
	if err != nil {
		return nil, err
	}
	d, err := files.FindDescriptorByName(service)
	if err != nil {
		return nil, err
	}
	return d.(protoreflect.ServiceDescriptor), nil
}

// alphaConn sends each stream to the reflection service v1alpha, whose messages equal those of v1 on the wire.
type alphaConn struct{ grpc.ClientConnInterface }

func (c alphaConn) NewStream(ctx context.Context, desc *grpc.StreamDesc, _ string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	return c.ClientConnInterface.NewStream(ctx, desc, alphapb.ServerReflection_ServerReflectionInfo_FullMethodName, opts...)
}

// The reflection service describes all methods of all services.
func TestReflection(t *testing.T) {
	m := serve(t, nil)
	server := m.NewServer()
	defer server.Stop()
	for name, info := range server.GetServiceInfo() {
		s, err := describeService(with(t), m.conn, protoreflect.FullName(name))
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		for _, method := range info.Methods {
			if d := s.Methods().ByName(protoreflect.Name(method.Name)); d == nil || d.IsStreamingServer() != method.IsServerStream {
				t.Errorf("%s/%s is described as %v", name, method.Name, d)
			}
		}
	}
}
