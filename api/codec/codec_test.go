package codec_test

import (
	"bytes"
	"errors"
	"testing"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"
	"pgregory.net/rapid"

	"github.com/coordd/coordd/api/codec"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/testenv"
)

// TestSameBytes checks that this codec and that of gRPC can decode each other's messages. The sizes
// are around the limit from which buffers are pooled.
func TestSameBytes(t *testing.T) {
	for _, size := range []int{0, 1, 1000, 1024, 1025, 100_000} {
		msg := &rpcpb.PutRequest{Key: []byte("k"), Value: bytes.Repeat([]byte{7}, size)}
		other := wrapperspb.Bytes(msg.Value)
		for _, from := range []encoding.CodecV2{codec.New(), encoding.GetCodecV2("proto")} {
			for _, to := range []encoding.CodecV2{codec.New(), encoding.GetCodecV2("proto")} {
				checkTransfer(t, from, to, msg, &rpcpb.PutRequest{Lease: 5})
				checkTransfer(t, from, to, other, &wrapperspb.BytesValue{Value: []byte("old")})
			}
		}
	}
	if codec.New().Name() != "proto" {
		t.Errorf("the codec is called %q", codec.New().Name())
	}
}

// A chosen alternative of a oneof without a message is encoded as an empty message.
func TestOneofWithoutMessage(t *testing.T) {
	msg := &rpcpb.WatchRequest{RequestUnion: &rpcpb.WatchRequest_ProgressRequest{}}
	checkTransfer(t, codec.New(), encoding.GetCodecV2("proto"), msg, &rpcpb.WatchRequest{})
}

// checkTransfer encodes msg with one codec and decodes it with the other one, into a message that
// is not empty.
func checkTransfer(t *testing.T, from, to encoding.CodecV2, msg, got proto.Message) {
	t.Helper()
	data, err := from.Marshal(msg)
	if err != nil {
		t.Fatal(err)
	}
	defer data.Free()
	if data.Len() != proto.Size(msg) {
		t.Errorf("%d bytes, want %d", data.Len(), proto.Size(msg))
	}
	if err := to.Unmarshal(data, got); err != nil {
		t.Fatal(err)
	}
	if !proto.Equal(got, msg) {
		t.Errorf("got %v, want %v", got, msg)
	}
}

// TestUnmarshalOwnsMemory checks that a decoded message shares no memory with the received buffers,
// which their pool overwrites. Appending to one field must not change another.
func TestUnmarshalOwnsMemory(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		part := rapid.SliceOfN(rapid.Byte(), 1, 50)
		want := &rpcpb.TxnRequest{Success: []*rpcpb.RequestOp{
			{Request: &rpcpb.RequestOp_RequestPut{RequestPut: &rpcpb.PutRequest{Key: part.Draw(t, "key"), Value: part.Draw(t, "value"), Lease: 3}}},
			{Request: &rpcpb.RequestOp_RequestDeleteRange{RequestDeleteRange: &rpcpb.DeleteRangeRequest{Key: part.Draw(t, "key"), RangeEnd: part.Draw(t, "end")}}},
		}, Compare: []*rpcpb.Compare{{Key: part.Draw(t, "key"), TargetUnion: &rpcpb.Compare_Value{Value: part.Draw(t, "value")}, RangeEnd: part.Draw(t, "end")}}}
		wire, err := proto.Marshal(want)
		if err != nil {
			t.Fatal(err)
		}
		cut := rapid.IntRange(0, len(wire)).Draw(t, "cut")
		received := mem.BufferSlice{mem.SliceBuffer(wire[:cut]), mem.SliceBuffer(wire[cut:])}
		got := &rpcpb.TxnRequest{}
		if err := codec.New().Unmarshal(received, got); err != nil {
			t.Fatal(err)
		}
		for i := range wire {
			wire[i] = 0xee
		}
		put, del, cmp := got.Success[0].GetRequestPut(), got.Success[1].GetRequestDeleteRange(), got.Compare[0]
		for _, field := range [][]byte{put.Key, put.Value, del.Key, del.RangeEnd, cmp.Key, cmp.GetValue(), cmp.RangeEnd} {
			_ = append(field, 0xdd, 0xdd, 0xdd)
		}
		if !proto.Equal(got, want) {
			t.Fatalf("got %v, want %v", got, want)
		}
	})
}

func TestErrors(t *testing.T) {
	c := codec.New()
	if _, err := c.Marshal("text"); err == nil {
		t.Error("a string is encoded")
	}
	if err := c.Unmarshal(nil, new(string)); err == nil {
		t.Error("a string is decoded")
	}
	if err := c.Unmarshal(mem.BufferSlice{mem.SliceBuffer{0x0a, 5, 'x'}}, new(rpcpb.PutRequest)); err == nil {
		t.Error("a truncated message is decoded")
	}
	broken := errors.New("broken")
	if _, err := c.Marshal(failing{err: broken}); !errors.Is(err, broken) {
		t.Errorf("error %v, want %v", err, broken)
	}
	for _, size := range []int{3, 3000} {
		if _, err := c.Marshal(failing{size: size}); err == nil {
			t.Errorf("a message that writes less than its size %d is encoded", size)
		}
	}
}

// failing is a message that returns a size but writes nothing, like a message that is changed while
// it is encoded.
type failing struct {
	size int
	err  error
}

func (f failing) Reset()                                     {}
func (f failing) SizeVT() int                                { return f.size }
func (f failing) MarshalToSizedBufferVT([]byte) (int, error) { return 0, f.err }
func (f failing) UnmarshalVTUnsafe([]byte) error             { return f.err }

// nested returns the encoding of depth nested transactions, whose operations are in the field list.
func nested(depth int, list protowire.Number) []byte {
	buf := make([]byte, 20*depth+1)
	at := len(buf)
	prepend := func(num protowire.Number) {
		head := protowire.AppendVarint(protowire.AppendTag(nil, num, protowire.BytesType), uint64(len(buf)-at))
		at -= len(head)
		copy(buf[at:], head)
	}
	for range depth - 1 {
		prepend(4)
		prepend(list)
	}
	return buf[at:]
}

// TestNesting checks that messages with up to MaxNesting levels are decoded, and others are not.
func TestNesting(t *testing.T) {
	testenv.SkipLong(t)
	for _, tt := range []struct {
		fresh func() proto.Message
		list  protowire.Number
	}{
		{func() proto.Message { return new(rpcpb.TxnRequest) }, 2},
		{func() proto.Message { return new(rpcpb.TxnRequest) }, 3},
		{func() proto.Message { return new(rpcpb.TxnResponse) }, 3},
	} {
		for depth, ok := range map[int]bool{1: true, codec.MaxNesting: true, codec.MaxNesting + 1: false, 300_000: false} {
			data := nested(depth, tt.list)
			err := codec.New().Unmarshal(mem.BufferSlice{mem.SliceBuffer(data)}, tt.fresh())
			if (err == nil) != ok {
				t.Errorf("%T, list %d, depth %d: error %v", tt.fresh(), tt.list, depth, err)
			}
			if library := proto.Unmarshal(data, tt.fresh()); (library == nil) != ok {
				t.Errorf("depth %d: the protobuf library gives %v, so the bounds are not the same", depth, library)
			}
		}
	}
}

// TestDeepestTransactionIsDecodedFromTheLog checks a transaction with MaxNesting levels and a put in the last one.
// Every release accepts it, so a WAL or a message of another member can contain it.
func TestDeepestTransactionIsDecodedFromTheLog(t *testing.T) {
	put := &rpcpb.RequestOp_RequestPut{RequestPut: &rpcpb.PutRequest{Key: []byte("k")}}
	txn := &rpcpb.TxnRequest{Success: []*rpcpb.RequestOp{{Request: put}}}
	for range codec.MaxNesting - 1 {
		inner := &rpcpb.RequestOp_RequestTxn{RequestTxn: txn}
		txn = &rpcpb.TxnRequest{Success: []*rpcpb.RequestOp{{Request: inner}}}
	}
	request, err := codec.New().Marshal(txn)
	if err != nil {
		t.Fatal(err)
	}
	if err := codec.New().Unmarshal(request, new(rpcpb.TxnRequest)); err != nil {
		t.Errorf("decode the request: %v", err)
	}
	entry, err := (&requestpb.InternalRaftRequest{Txn: txn}).MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	if err := new(requestpb.InternalRaftRequest).UnmarshalVT(entry); err != nil {
		t.Errorf("decode a copy of the entry: %v", err)
	}
	if err := new(requestpb.InternalRaftRequest).UnmarshalVTUnsafe(entry); err != nil {
		t.Errorf("decode the entry in place: %v", err)
	}
}

// TestNestingHidden checks a nested transaction behind an invalid tag, which the generated decoder
// accepts as that of a list of operations.
func TestNestingHidden(t *testing.T) {
	op := nested(codec.MaxNesting+1, 2)
	tag := protowire.AppendVarint(nil, 1<<35|2<<3|2)
	data := append(protowire.AppendVarint(tag, uint64(len(op))), op...)
	if err := codec.New().Unmarshal(mem.BufferSlice{mem.SliceBuffer(data)}, new(rpcpb.TxnRequest)); err == nil {
		t.Error("a transaction behind a malformed tag is decoded")
	}
}

// FuzzUnmarshal passes arbitrary bytes, in two buffers, to the codec. If the protobuf library
// accepts them too, the results must be equal.
func FuzzUnmarshal(f *testing.F) {
	seed, err := (&rpcpb.TxnRequest{Compare: []*rpcpb.Compare{{Key: []byte("a"), TargetUnion: &rpcpb.Compare_Version{Version: 1}}}, Success: []*rpcpb.RequestOp{{Request: &rpcpb.RequestOp_RequestPut{RequestPut: &rpcpb.PutRequest{Key: []byte("a")}}}}}).MarshalVT()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(seed, uint16(3))
	f.Add([]byte{0x82, 0x82, 0x00, 0x00}, uint16(2)) // an unknown field whose tag is longer than needed
	f.Fuzz(func(t *testing.T, data []byte, cut uint16) {
		at := int(cut) % (len(data) + 1)
		got, want := &rpcpb.TxnRequest{}, &rpcpb.TxnRequest{}
		err := codec.New().Unmarshal(mem.BufferSlice{mem.SliceBuffer(data[:at]), mem.SliceBuffer(data[at:])}, got)
		if err == nil && proto.Unmarshal(data, want) == nil && !proto.Equal(normal(t, got), want) {
			t.Fatalf("%x is %v, to the library %v", data, got, want)
		}
	})
}

// normal returns msg with the tags of unknown fields in their shortest form, as the protobuf
// library stores them. The generated decoders keep the received bytes.
func normal(t *testing.T, msg proto.Message) proto.Message {
	t.Helper()
	data, err := proto.Marshal(msg)
	if err != nil {
		t.Fatal(err)
	}
	out := msg.ProtoReflect().New().Interface()
	if err := proto.Unmarshal(data, out); err != nil {
		t.Fatal(err)
	}
	return out
}
