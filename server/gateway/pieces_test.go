package gateway

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/coordd/coordd/api/codec"
	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/internal/test/must"
)

// These tests compare the printer with the encoders of the libraries, which need the whole response in memory.

// poisonPool overwrites the buffers that are returned, and counts their bytes.
type poisonPool struct{ freed int }

func (*poisonPool) Get(n int) *[]byte { b := make([]byte, n); return &b }

func (p *poisonPool) Put(b *[]byte) {
	p.freed += len(*b)
	for i := range *b {
		(*b)[i] = 0xff
	}
}

// dice draws random responses.
type dice struct{ *rand.Rand }

func newDice(seed uint64) dice { return dice{rand.New(rand.NewPCG(seed, 0))} }

// cut returns a wire with a copy of data, in buffers of random sizes.
func (d dice) cut(data []byte, pool *poisonPool) *wire {
	var buffers mem.BufferSlice
	most := max(1+len(data)/2000, []int{3, 40, 5000, 70000}[d.IntN(4)])
	for len(data) > 0 {
		n := min(len(data), d.IntN(most+1))
		b := append(make([]byte, 0, max(n, 2<<10)), data[:n]...) // smaller buffers are not returned to their pool
		buffers = append(buffers, mem.NewBuffer(&b, pool))
		data = data[n:]
	}
	return newWire(buffers)
}

func (d dice) number() uint64 {
	return []uint64{0, 1, 2, d.Uint64N(1000), d.Uint64(), 1 << 31, 1 << 63, 1<<64 - 1}[d.IntN(8)]
}

// text returns valid UTF-8 with all kinds of characters. Some texts are longer than a block or a piece.
func (d dice) text() string {
	characters := []rune("ab \"\\/<>&\x00\b\f\n\r\t\x1f\x7f\u0080é€\u2027\u2028\u2029\ufffd😀{[")
	n := d.IntN(12)
	if d.IntN(40) == 0 {
		n = d.IntN([]int{2 * blockSize, pieceSize}[d.IntN(2)])
	}
	var b strings.Builder
	for range n {
		b.WriteRune(characters[d.IntN(len(characters))])
	}
	return b.String()
}

// bytes returns a text, which may have an invalid byte or lack its last one.
func (d dice) bytes() []byte {
	b := []byte(d.text())
	switch k := d.IntN(6); {
	case len(b) == 0:
	case k == 0:
		b[d.IntN(len(b))] = byte(128 + d.IntN(128))
	case k == 1:
		b = b[:len(b)-1]
	}
	return b
}

// fill sets some fields of m.
func (d dice) fill(m protoreflect.Message, depth int) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		switch f := fields.Get(i); {
		case d.IntN(4) == 0, f.Message() != nil && depth > 6:
		case f.IsList():
			list := m.Mutable(f).List()
			for range d.IntN(4) {
				list.Append(d.value(f, list.NewElement(), depth))
			}
		default:
			m.Set(f, d.value(f, m.NewField(f), depth))
		}
	}
}

func (d dice) value(f protoreflect.FieldDescriptor, zero protoreflect.Value, depth int) protoreflect.Value {
	switch n := d.number(); v := zero.Interface().(type) {
	case protoreflect.Message:
		d.fill(v, depth+1)
		return zero
	case protoreflect.EnumNumber:
		return protoreflect.ValueOf(protoreflect.EnumNumber(n))
	case bool:
		return protoreflect.ValueOf(n != 0)
	case int32:
		return protoreflect.ValueOf(int32(n))
	case uint32:
		return protoreflect.ValueOf(uint32(n))
	case int64:
		return protoreflect.ValueOf(int64(n))
	case uint64:
		return protoreflect.ValueOf(n)
	case string:
		return protoreflect.ValueOf(d.text())
	case []byte:
		return protoreflect.ValueOf(d.bytes())
	}
	panic(fmt.Sprintf("field %s has a type that the test and the printer must learn", f.FullName()))
}

// disorder returns another encoding of the same message. Its fields have a random order, it has unknown fields, and
// zeros precede some numbers or stand for missing ones.
func (d dice) disorder(data []byte, kind protoreflect.MessageDescriptor) []byte {
	byNumber := map[protowire.Number][][]byte{}
	var order []protowire.Number
	add := func(n protowire.Number, field []byte) {
		byNumber[n] = append(byNumber[n], field)
		order = append(order, n)
	}
	add(9999, protowire.AppendFixed32(protowire.AppendTag(nil, 9999, protowire.Fixed32Type), 7))
	for i := range kind.Fields().Len() {
		if f := kind.Fields().Get(i); f.Kind() == protoreflect.Int64Kind && !f.IsList() && !f.HasPresence() {
			add(f.Number(), append(protowire.AppendTag(nil, f.Number(), protowire.VarintType), 0))
		}
	}
	for len(data) > 0 {
		n, _, size := protowire.ConsumeField(data)
		field := data[:size]
		if inner := kind.Fields().ByNumber(n).Message(); inner != nil {
			_, _, tag := protowire.ConsumeTag(field)
			contents, _ := protowire.ConsumeBytes(field[tag:])
			field = protowire.AppendBytes(slices.Clone(field[:tag]), d.disorder(contents, inner))
		}
		add(n, field)
		data = data[size:]
	}
	d.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
	var out []byte
	for _, n := range order {
		out = append(out, byNumber[n][0]...)
		byNumber[n] = byNumber[n][1:]
	}
	return out
}

// wire returns m as the server encodes it, or in disorder.
func (d dice) wire(t *testing.T, m proto.Message) *wire {
	data := must.Get(codec.New().Marshal(m))(t).Materialize()
	if d.IntN(3) == 0 {
		data = d.disorder(data, m.ProtoReflect().Descriptor())
	}
	return d.cut(data, new(poisonPool))
}

// sameText fails unless got is want.
func sameText(t *testing.T, what string, got, want []byte) {
	t.Helper()
	if bytes.Equal(got, want) {
		return
	}
	i := 0
	for i < min(len(got), len(want)) && got[i] == want[i] {
		i++
	}
	from := max(i-60, 0)
	t.Fatalf("%s differs at byte %d:\n got %.120q\nwant %.120q", what, i, got[from:], want[from:])
}

func addSeeds(f *testing.F) {
	for seed := range uint64(100) {
		f.Add(seed)
	}
}

// Every response of the v3 API has the bytes that protojson writes.
func FuzzV3JSON(f *testing.F) {
	addSeeds(f)
	f.Fuzz(func(t *testing.T, seed uint64) {
		d := newDice(seed)
		for _, p := range services.HTTPPaths() {
			m := newMessage(p.Response)
			d.fill(m.ProtoReflect(), 0)
			o := must.Get(newObject(d.wire(t, m), m, "<", ">"))(t)
			var got bytes.Buffer
			if err := o.writeTo(&got); err != nil || o.size != got.Len() {
				t.Fatalf("%s: announced %d bytes, wrote %d: %v", p.Path, o.size, got.Len(), err)
			}
			sameText(t, p.Path, got.Bytes(), fmt.Appendf(nil, "<%s>", must.Get(encode(m))(t)))
		}
	})
}

// keyValue defines a key under /v1/kv/ for package encoding/json.
type keyValue struct {
	Key         string    `json:"key,omitempty"`
	KeyBase64   []byte    `json:"key_base64,omitempty"`
	Value       *string   `json:"value,omitempty"`
	ValueBase64 []byte    `json:"value_base64,omitempty"`
	Revision    int64     `json:"revision"`
	Created     int64     `json:"created,omitempty"`
	Version     int64     `json:"version,omitempty"`
	Lease       int64     `json:"lease,omitempty,string"`
	Expired     bool      `json:"expired,omitempty"`
	Time        time.Time `json:"time,omitzero"`
	Before      time.Time `json:"before,omitzero"`
}

func newKeyValue(kv *kvpb.KeyValue, withValue bool) keyValue {
	v := keyValue{
		Revision: kv.GetModRevision(),
		Created:  kv.GetCreateRevision(),
		Version:  kv.GetVersion(),
		Lease:    kv.GetLease(),
	}
	if utf8.Valid(kv.GetKey()) {
		v.Key = string(kv.GetKey())
	} else {
		v.KeyBase64 = kv.GetKey()
	}
	if withValue && utf8.Valid(kv.GetValue()) {
		v.Value = new(string(kv.GetValue()))
	} else if withValue {
		v.ValueBase64 = kv.GetValue()
	}
	if at := timeOf(v.Revision); at.UnixMs != 0 && at.Before {
		v.Before = time.UnixMilli(at.UnixMs).UTC()
	} else if at.UnixMs != 0 {
		v.Time = time.UnixMilli(at.UnixMs).UTC()
	}
	return v
}

// timeOf invents the time of a revision.
func timeOf(revision int64) *coorddpb.ChangeTime {
	return &coorddpb.ChangeTime{UnixMs: int64(uint64(revision) % (1 << 41)), Before: revision%3 == 0}
}

func timesOf(revisions []int64) (times revisionTimes, err error) {
	if len(revisions) > listLimit {
		return nil, errors.New("too many revisions")
	}
	for _, r := range revisions {
		times = append(times, timeOf(r))
	}
	return times, nil
}

// Lists under /v1/kv/ have the bytes that encoding/json writes.
func FuzzList(f *testing.F) {
	addSeeds(f)
	f.Fuzz(func(t *testing.T, seed uint64) {
		d := newDice(seed)
		withValues := d.IntN(4) > 0
		list := struct {
			Revision int64      `json:"revision"`
			Keys     []keyValue `json:"keys"`
			Next     string     `json:"next,omitempty"`
		}{int64(d.number()), []keyValue{}, []string{"", "/v1/kv/a%22?after=b&prefix="}[d.IntN(2)]}
		resp := new(rpcpb.RangeResponse)
		var times revisionTimes
		for range d.IntN(60) {
			kv := new(kvpb.KeyValue)
			d.fill(kv.ProtoReflect(), 0)
			resp.Kvs = append(resp.Kvs, kv)
			list.Keys = append(list.Keys, newKeyValue(kv, withValues))
			times = append(times, timeOf(kv.ModRevision))
		}
		var got, want bytes.Buffer
		e := json.NewEncoder(&want)
		e.SetEscapeHTML(false)
		if err := e.Encode(list); err != nil {
			t.Fatal(err)
		}
		p := newPrinter(d.wire(t, resp), &got, listEscapes)
		p.list(list.Revision, withValues, times, list.Next)
		must.Get(p.close())(t)
		sameText(t, "the list", got.Bytes(), want.Bytes())
	})
}

// Server-sent events have the bytes that encoding/json writes, and an id at the end of each revision.
func FuzzEvents(f *testing.F) {
	addSeeds(f)
	f.Fuzz(func(t *testing.T, seed uint64) {
		d := newDice(seed)
		n := d.IntN(30)
		if d.IntN(10) == 0 {
			n = listLimit - 1 + d.IntN(4)
		}
		resp := new(rpcpb.WatchResponse)
		for range n {
			e := &kvpb.Event{Kv: new(kvpb.KeyValue), Type: kvpb.Event_EventType(d.IntN(2)), Expired: d.IntN(4) == 0}
			d.fill(e.Kv.ProtoReflect(), 0)
			e.Kv.ModRevision = d.Int64N(3)
			resp.Events = append(resp.Events, e)
		}
		var want []byte
		for i, e := range resp.Events {
			if i+1 == n || resp.Events[i+1].Kv.ModRevision != e.Kv.ModRevision {
				want = fmt.Appendf(want, "id: %d\n", e.Kv.ModRevision)
			}
			kv := newKeyValue(e.Kv, e.Type == kvpb.Event_PUT)
			kv.Expired = e.Expired
			kind := strings.ToLower(e.Type.String())
			want = fmt.Appendf(want, "event: %s\ndata: %s\n\n", kind, must.Get(json.Marshal(kv))(t))
		}
		var got bytes.Buffer
		p := newPrinter(d.wire(t, resp), &got, eventEscapes)
		if err := p.events(timesOf); err != nil {
			t.Fatal(err)
		}
		must.Get(p.close())(t)
		sameText(t, "the text of the events", got.Bytes(), want)
	})
}

// A response without JSON is refused before anything is written.
func TestResponseWithoutJSON(t *testing.T) {
	valid := must.Get(proto.Marshal(&rpcpb.AuthUserListResponse{Users: []string{"alice"}}))(t)
	for data, want := range map[string]string{
		string(valid[:len(valid)-1]):          "malformed",
		string(valid[:len(valid)-1]) + "\xff": "invalid UTF-8",
	} {
		_, err := newObject(newDice(0).cut([]byte(data), new(poisonPool)), new(rpcpb.AuthUserListResponse), "", "")
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", data, err)
		}
	}
}

// writerFunc is an io.Writer.
type writerFunc func(p []byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// The pieces are small, even within one value. The memory of a response is returned while the client reads.
func TestPiecesReturnMemory(t *testing.T) {
	kv := &kvpb.KeyValue{Key: []byte("k"), Value: make([]byte, 1<<20), Lease: 1}
	header := &rpcpb.ResponseHeader{Revision: 1}
	read := &rpcpb.RangeResponse{Header: header, Kvs: []*kvpb.KeyValue{kv, kv}, More: true, Count: 3}
	op := &rpcpb.ResponseOp{Response: &rpcpb.ResponseOp_ResponseRange{ResponseRange: read}}
	events := &rpcpb.WatchResponse{Header: header, WatchId: 1, Events: []*kvpb.Event{{Kv: kv}, {Kv: kv}}}
	v3 := func(m proto.Message) func(*printer) {
		return func(p *printer) { p.message(p.w.all(), m.ProtoReflect().Descriptor()) }
	}
	txn := &rpcpb.TxnResponse{Header: header, Succeeded: true, Responses: []*rpcpb.ResponseOp{op}}
	deleted := &rpcpb.DeleteRangeResponse{Header: header, Deleted: 2, PrevKvs: read.Kvs}
	for name, c := range map[string]struct {
		m     proto.Message
		print func(*printer)
	}{
		"range":  {read, v3(read)},
		"txn":    {txn, v3(txn)},
		"delete": {deleted, v3(deleted)},
		"watch":  {events, v3(events)},
		"list":   {read, func(p *printer) { p.list(1, true, nil, "") }},
		"events": {events, func(p *printer) { _ = p.events(timesOf) }},
	} {
		pool := new(poisonPool)
		w := newDice(1).cut(must.Get(codec.New().Marshal(c.m))(t).Materialize(), pool)
		var freed []int
		p := newPrinter(w, writerFunc(func(piece []byte) (int, error) {
			if len(piece) > 2*pieceSize {
				t.Errorf("%s: a piece has %d bytes", name, len(piece))
			}
			freed = append(freed, pool.freed)
			return len(piece), nil
		}), v3Escapes)
		c.print(p)
		must.Get(p.close())(t)
		if third := freed[len(freed)/3]; freed[0] != 0 || third < w.size/4 || third > w.size/2 {
			t.Errorf("%s: of %d bytes, %d were free at first, and %d after a third", name, w.size, freed[0], third)
		}
		if w.free(); pool.freed != w.size {
			t.Errorf("%s: %d of %d bytes are free at the end", name, pool.freed, w.size)
		}
	}
}

// Nothing is written after the client has disconnected.
func TestPiecesEndAtError(t *testing.T) {
	m := &rpcpb.RangeResponse{Kvs: []*kvpb.KeyValue{{Value: make([]byte, 1<<20)}, {Key: []byte("k")}}}
	writes := 0
	err := must.Get(newObject(newDice(1).wire(t, m), m, "", ""))(t).writeTo(writerFunc(func([]byte) (int, error) {
		writes++
		return 0, io.ErrClosedPipe
	}))
	if writes != 1 || !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("%d writes: %v", writes, err)
	}
}
