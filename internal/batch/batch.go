// Package batch has what clients and members share about the stream Calls.Batch.
//
// A plain gRPC call costs more processor time than a small write does. So the Go client sends the small calls of its
// goroutines over one stream to each member. A message contains what has collected while the one before was sent. No
// timer fills it. The member runs each call by itself, through the handler of a plain call, and answers in any order.
//
// Each call that has run gets an answer, also if its caller has canceled it. So if a member ends the stream without an
// error, the calls that have no answer have not run.
package batch

import (
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/services"
)

// MaxOpen is the maximum number of calls of a stream that have no answer yet. A member does not read further ones.
const MaxOpen = 2048

// MethodOf returns the method with a full name, and whether a batch can contain it.
func MethodOf(name string) (coorddpb.BatchCall_Method, bool) {
	switch name {
	case services.KV_Range_FullMethodName:
		return coorddpb.BatchCall_RANGE, true
	case services.KV_Put_FullMethodName:
		return coorddpb.BatchCall_PUT, true
	case services.KV_DeleteRange_FullMethodName:
		return coorddpb.BatchCall_DELETE_RANGE, true
	case services.KV_Txn_FullMethodName:
		return coorddpb.BatchCall_TXN, true
	}
	return 0, false
}

const (
	// messageBytes is the size from which a message takes no further answer.
	messageBytes = 256 << 10
	// copyBytes is the size up to which a response is copied. A larger one keeps its buffers until they are sent,
	// since they count for the memory of responses.
	copyBytes = 8 << 10
)

// Numbers of the fields of coorddpb.BatchResponse and BatchAnswer.
const (
	answersField                                  protowire.Number = 1
	idField, codeField, errorField, responseField protowire.Number = 1, 2, 3, 4
)

// Message is an encoded coorddpb.BatchResponse.
type Message struct {
	Count   int // of answers
	size    int
	buffers mem.BufferSlice
	tail    []byte // follows the buffers
}

// EncodedBuffers implements codec.Encoded. It may be called once.
func (m *Message) EncodedBuffers() mem.BufferSlice {
	buffers := append(m.buffers, mem.SliceBuffer(m.tail))
	m.buffers, m.tail = nil, nil
	return buffers
}

// Answers is a queue of messages. Its zero value is empty. Only one goroutine may use it at a time.
type Answers struct{ queue []*Message }

// Add adds the answer to a call: an encoded response, which Add takes over, or an error.
func (a *Answers) Add(id uint64, response mem.BufferSlice, err error) {
	if len(a.queue) == 0 || a.queue[len(a.queue)-1].size >= messageBytes {
		a.queue = append(a.queue, new(Message))
	}
	var memory [32]byte
	head, size := protowire.AppendVarint(protowire.AppendTag(memory[:0], idField, protowire.VarintType), id), response.Len()
	if err != nil {
		s := status.Convert(err)
		head = protowire.AppendVarint(protowire.AppendTag(head, codeField, protowire.VarintType), uint64(s.Code()))
		head = protowire.AppendString(protowire.AppendTag(head, errorField, protowire.BytesType), s.Message())
	}
	head = protowire.AppendVarint(protowire.AppendTag(head, responseField, protowire.BytesType), uint64(size))

	m := a.queue[len(a.queue)-1]
	m.Count, m.size = m.Count+1, m.size+len(head)+size
	m.tail = protowire.AppendVarint(protowire.AppendTag(m.tail, answersField, protowire.BytesType), uint64(len(head)+size))
	m.tail = append(m.tail, head...)
	if size > copyBytes {
		m.buffers, m.tail = append(append(m.buffers, mem.SliceBuffer(m.tail)), response...), nil
		return
	}
	for _, b := range response {
		m.tail = append(m.tail, b.ReadOnlyData()...)
	}
	response.Free()
}

// Take removes and returns the oldest message, or nil if there is none.
func (a *Answers) Take() *Message {
	if len(a.queue) == 0 {
		return nil
	}
	m := a.queue[0]
	a.queue[0], a.queue = nil, a.queue[1:]
	return m
}

// Discard frees all messages.
func (a *Answers) Discard() {
	for m := a.Take(); m != nil; m = a.Take() {
		m.buffers.Free()
	}
}
