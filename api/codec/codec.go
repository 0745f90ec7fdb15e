package codec

import (
	"fmt"
	"reflect"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/protoadapt"
)

// name is the name of the standard codec. It is part of the content type that clients send.
const name = "proto"

// Encoded is a message that is already encoded.
type Encoded interface {
	// EncodedBuffers returns the encoding of the message in one or more buffers. The slice must be
	// a new one for each call. The caller gets a reference to each buffer and frees it after
	// sending. Several messages can share memory in a mem.SliceBuffer, which does not count
	// references. The bytes must not change after the call.
	EncodedBuffers() mem.BufferSlice
}

// fastMessage is implemented by the messages of this API.
type fastMessage interface {
	Reset()
	SizeVT() int
	MarshalToSizedBufferVT(data []byte) (int, error)
	UnmarshalVTUnsafe(data []byte) error
}

// gogoMessage is implemented by messages for which gogo has generated an encoder. The protobuf library panics at some
// of their field types, and would encode the others twice.
type gogoMessage interface {
	protoadapt.MessageV1
	Marshal() ([]byte, error)
	Unmarshal(data []byte) error
}

// asGogo returns v if it is a gogoMessage, and neither nil nor a message of the protobuf library.
func asGogo(v any) (gogoMessage, bool) {
	if _, standard := v.(proto.Message); standard {
		return nil, false
	}
	m, ok := v.(gogoMessage)
	return m, ok && !reflect.ValueOf(m).IsZero()
}

// Codec is the codec that the package comment describes. Its zero value is ready to use.
type Codec struct{}

var _ encoding.CodecV2 = Codec{}

// New returns a codec.
func New() Codec { return Codec{} }

// Name returns "proto".
func (Codec) Name() string { return name }

// Marshal returns the encoding of v, which must be an Encoded message or any protobuf message. The
// caller gets a reference to each buffer.
func (Codec) Marshal(v any) (mem.BufferSlice, error) {
	switch m := v.(type) {
	case Encoded:
		return m.EncodedBuffers(), nil
	case fastMessage:
		return fill(m.SizeVT(), m.MarshalToSizedBufferVT)
	}
	if m, ok := asGogo(v); ok {
		data, err := m.Marshal()
		if err != nil {
			return nil, fmt.Errorf("codec: encode: %w", err)
		}
		return mem.BufferSlice{mem.SliceBuffer(data)}, nil
	}
	m, err := reflected(v)
	if err != nil {
		return nil, err
	}
	return fill(proto.Size(m), func(data []byte) (int, error) {
		out, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(data[:0], m)
		return len(out), err
	})
}

// pool has buffers of each power of two from 2 KiB to 1 MiB. gRPC's own pool has none between 32 KiB and 1 MiB,
// and clears a whole buffer for each message.
var pool, _ = mem.NewBinaryTieredBufferPool(11, 12, 13, 14, 15, 16, 17, 18, 19, 20) // fails for absurd sizes only

// fill returns a buffer of size bytes that encode has written. Large buffers come from pool.
// encode returns the number of bytes written, which must be size.
func fill(size int, encode func(data []byte) (int, error)) (mem.BufferSlice, error) {
	if mem.IsBelowBufferPoolingThreshold(size) {
		data := make([]byte, size)
		if n, err := encode(data); err != nil || n != size {
			return nil, incomplete(n, size, err)
		}
		return mem.BufferSlice{mem.SliceBuffer(data)}, nil
	}
	data := pool.Get(size)
	if n, err := encode(*data); err != nil || n != size {
		pool.Put(data)
		return nil, incomplete(n, size, err)
	}
	return mem.BufferSlice{mem.NewBuffer(data, pool)}, nil
}

// incomplete returns the error for an encoding that failed with err, or that has n bytes instead of
// size.
func incomplete(n, size int, err error) error {
	if err != nil {
		return fmt.Errorf("codec: encode: %w", err)
	}
	return fmt.Errorf("codec: encode: the message was changed at the same time: it has %d bytes instead of %d", n, size)
}

// Unmarshal decodes data into v, which must be a protobuf message. It replaces the previous content
// of v. The result shares no memory with data.
func (Codec) Unmarshal(data mem.BufferSlice, v any) error {
	if m, ok := v.(fastMessage); ok {
		own := data.Materialize()
		if err := checkNesting(m, own); err != nil {
			return err
		}
		m.Reset()
		return m.UnmarshalVTUnsafe(own)
	}
	if m, ok := asGogo(v); ok {
		m.Reset()
		return m.Unmarshal(data.Materialize())
	}
	m, err := reflected(v)
	if err != nil {
		return err
	}
	buf := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer buf.Free()
	return proto.Unmarshal(buf.ReadOnlyData(), m)
}

// reflected returns v as a message of the protobuf library.
func reflected(v any) (proto.Message, error) {
	switch m := v.(type) {
	case proto.Message:
		return m, nil
	case protoadapt.MessageV1:
		return protoadapt.MessageV2Of(m), nil
	}
	return nil, fmt.Errorf("codec: %T is neither a protobuf message nor an encoded one", v)
}
