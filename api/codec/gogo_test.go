package codec

import "testing"

// castMessage has a field whose Go type does not fit its tag, as with gogo's option casttype.
type castMessage struct {
	Small int8 `protobuf:"varint,1,opt,name=small,proto3"`
}

func (m *castMessage) Reset()                   { *m = castMessage{} }
func (m *castMessage) String() string           { return "cast" }
func (m *castMessage) ProtoMessage()            {}
func (m *castMessage) Marshal() ([]byte, error) { return []byte{1 << 3, byte(m.Small)}, nil }

// Unmarshal merges, as the generated method does.
func (m *castMessage) Unmarshal(data []byte) error {
	m.Small += int8(data[1])
	return nil
}

func TestGogoMessagesEncodeThemselves(t *testing.T) {
	data, err := New().Marshal(&castMessage{Small: 7})
	if err != nil {
		t.Fatal(err)
	}
	got := &castMessage{Small: 1}
	if err := New().Unmarshal(data, got); err != nil || got.Small != 7 {
		t.Errorf("got %d, %v", got.Small, err)
	}
}
