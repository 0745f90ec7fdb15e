package connshare

import (
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
)

func TestOrderOfClosing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := New(10, 1000, zap.NewNop())
		var closed []string
		open := func(user, label string) *Conn {
			socket, _ := net.Pipe()
			c := Of(table.Track(socket, func() { closed = append(closed, label) }))
			c.SetUser(user)
			time.Sleep(time.Millisecond)
			return c
		}
		open("shop", "shop")
		busy, watching := open("bank", "busy"), open("bank", "watching")
		recent, oldest := open("bank", "recent"), open("bank", "oldest")
		if busy.Enter(false) != nil || watching.Enter(true) != nil || recent.Enter(false) != nil {
			t.Fatal("a call was refused")
		}
		recent.Leave(false)
		open("", "silent")
		if table.MakeRoom() {
			t.Fatalf("closed %v, which were just used", closed)
		}
		time.Sleep(grace)
		for table.MakeRoom() {
		}
		if want := []string{"oldest", "recent", "shop", "silent"}; !slices.Equal(closed, want) {
			t.Errorf("closed %v, want %v", closed, want)
		}
		if oldest.Enter(false) == nil {
			t.Error("a call has begun on a closed connection")
		}
		watching.Leave(true)
		if time.Sleep(grace); !table.MakeRoom() || closed[len(closed)-1] != "watching" || table.held != 0 || len(table.heldBy) != 0 {
			t.Errorf("after the watch: closed %v, held %v", closed, table.heldBy)
		}
		if r := table.Report(); r.GetClient() != "user bank" {
			t.Errorf("got the report %v", r)
		}
		if time.Sleep(reportAge + time.Second); table.Report() != nil {
			t.Error("the report does not end")
		}
	})
}

// etcd's client connects again as soon as its connection is closed.
func TestBystanderStaysBesideYoungConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table, closed := New(10, 1000, zap.NewNop()), ""
		for _, user := range []string{"shop", "bank", "bank"} {
			socket, _ := net.Pipe()
			Of(table.Track(socket, func() { closed += user })).SetUser(user)
			time.Sleep(grace / 3)
		}
		if time.Sleep(time.Millisecond); table.MakeRoom() {
			t.Errorf("closed a connection of %s", closed)
		}
		if time.Sleep(grace); !table.MakeRoom() || closed != "bank" {
			t.Errorf("closed %q", closed)
		}
	})
}

// Other parts of the process have taken the descriptors, although the table has room.
func TestFewDescriptors(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	for files, want := range map[int]bool{spareFiles: true, 1 << 30: false} {
		table, closed := New(1000, files, zap.NewNop()), false
		idle, _ := net.Pipe()
		Of(table.Track(idle, func() { closed = true })).used.Store(-int64(grace))
		socket, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		if _ = table.Track(socket, nil).Close(); closed != want {
			t.Errorf("with a limit of %d files, closed is %t", files, closed)
		}
	}
}

func BenchmarkCall(b *testing.B) {
	socket, _ := net.Pipe()
	c := Of(New(10, 1000, zap.NewNop()).Track(socket, nil))
	for b.Loop() {
		if c.Enter(false) == nil {
			c.Leave(false)
		}
	}
}
