package embed

// This file lets the codecs that the program has registered with gRPC apply to Config.Services.
//
// The server has one forced codec, which the member's own services need, and gRPC does not tell a codec which call a
// message belongs to. So the streams of the program wrap each message in one that encodes itself.

import (
	"context"
	"reflect"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
)

// standardCodecPackage is the package of gRPC's own codec for protobuf.
const standardCodecPackage = "google.golang.org/grpc/encoding/proto"

// hostCodec returns the codec that a plain server would choose for a call. It returns nil instead of gRPC's own codec,
// because that of the member has the same encoding, and also supports gogo's messages.
func hostCodec(ctx context.Context) encoding.Codec {
	for _, name := range []string{contentSubtype(ctx), proto.Name} {
		if c := encoding.GetCodec(name); c != nil {
			return c
		}
		if c := encoding.GetCodecV2(name); c != nil {
			if t := reflect.TypeOf(c); t.Kind() == reflect.Pointer && t.Elem().PkgPath() == standardCodecPackage {
				return nil
			}
			return flatCodec{c}
		}
	}
	return nil
}

// contentSubtype returns the name of the codec in the content type of a call, or "".
func contentSubtype(ctx context.Context) string {
	for _, contentType := range metadata.ValueFromIncomingContext(ctx, "content-type") {
		if i := strings.IndexAny(contentType, "+;"); i >= 0 {
			return contentType[i+1:]
		}
	}
	return ""
}

// flatCodec is an encoding.CodecV2 as an encoding.Codec.
type flatCodec struct{ encoding.CodecV2 }

// Marshal implements encoding.Codec.
func (c flatCodec) Marshal(v any) ([]byte, error) {
	data, err := c.CodecV2.Marshal(v)
	if err != nil {
		return nil, err
	}
	defer data.Free()
	return data.Materialize(), nil
}

// Unmarshal implements encoding.Codec.
func (c flatCodec) Unmarshal(data []byte, v any) error {
	return c.CodecV2.Unmarshal(mem.BufferSlice{mem.SliceBuffer(data)}, v)
}

// withHostCodec returns a stream whose messages pass through the codec of its call.
func withHostCodec(ss grpc.ServerStream) grpc.ServerStream {
	if c := hostCodec(ss.Context()); c != nil {
		return codedStream{ss, c}
	}
	return ss
}

// codedStream is a stream with a codec of the program.
type codedStream struct {
	grpc.ServerStream
	codec encoding.Codec
}

// RecvMsg implements grpc.ServerStream.
func (s codedStream) RecvMsg(m any) error { return s.ServerStream.RecvMsg(&codedMessage{m, s.codec}) }

// SendMsg implements grpc.ServerStream.
func (s codedStream) SendMsg(m any) error {
	if _, encoded := m.(*grpc.PreparedMsg); encoded {
		return s.ServerStream.SendMsg(m)
	}
	return s.ServerStream.SendMsg(&codedMessage{m, s.codec})
}

// codedMessage is a message with its codec. It has the methods of gogo's messages, to which package api/codec leaves
// the encoding.
type codedMessage struct {
	value any
	codec encoding.Codec
}

// Marshal returns the encoding of the value.
func (m *codedMessage) Marshal() ([]byte, error) { return m.codec.Marshal(m.value) }

// Unmarshal decodes data into the value.
func (m *codedMessage) Unmarshal(data []byte) error { return m.codec.Unmarshal(data, m.value) }

// Reset does nothing, because the codec decides what remains of the value.
func (*codedMessage) Reset() {}

// String names the codec.
func (m *codedMessage) String() string { return "message for the codec " + m.codec.Name() }

// ProtoMessage marks the type as a message.
func (*codedMessage) ProtoMessage() {}

// useHostCodecs applies [withHostCodec] to the unary methods that a server has so far. It reports false if it does not
// recognize the private fields of the server, which it then leaves unchanged.
//
// An interceptor cannot do this, because gRPC decodes a unary request before it calls the interceptors.
func useHostCodecs(server *grpc.Server) bool {
	tables, ok := methodTables(reflect.ValueOf(server))
	for _, table := range tables {
		for name, desc := range table {
			if desc.ClientStreams || desc.ServerStreams {
				continue
			}
			// The program may share the description with other servers.
			coded := *desc
			coded.Handler = func(srv any, ss grpc.ServerStream) error { return desc.Handler(srv, withHostCodec(ss)) }
			table[name] = &coded
		}
	}
	return ok
}

// methodTable has the methods of a service by name. gRPC also keeps unary methods in this form.
type methodTable = map[string]*grpc.StreamDesc

// methodTables returns the private field streams of each element of the private field services of a server.
func methodTables(server reflect.Value) (tables []methodTable, ok bool) {
	services := fieldOf(server, "services")
	if services.Kind() != reflect.Map {
		return nil, false
	}
	for _, service := range services.Seq2() {
		table := fieldOf(service, "streams")
		if !table.IsValid() || table.Type() != reflect.TypeFor[methodTable]() || fieldOf(service, "methods").IsValid() {
			return nil, false
		}
		tables = append(tables, *(*methodTable)(table.Addr().UnsafePointer()))
	}
	return tables, true
}

// fieldOf returns a field of the struct to which v points, or the zero Value if there is none.
func fieldOf(v reflect.Value, name string) reflect.Value {
	if v.Kind() != reflect.Pointer || v.Elem().Kind() != reflect.Struct {
		return reflect.Value{}
	}
	return v.Elem().FieldByName(name)
}
