package rpc

import (
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
)

func TestOrderOfClosing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := NewConnTable(10, 1000, zap.NewNop())
		var closed []string
		var mu sync.Mutex
		open := func(user, label string) *SharedConn {
			socket, _ := net.Pipe()
			c := sharedConnOf(table.Track(socket, func() {
				mu.Lock()
				defer mu.Unlock()
				closed = append(closed, label)
			}))
			c.setUser(user)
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
		time.Sleep(notice)
		for table.MakeRoom() {
			synctest.Wait()
		}
		if want := []string{"oldest", "recent", "shop", "silent"}; !slices.Equal(closed, want) {
			t.Errorf("closed %v, want %v", closed, want)
		}
		if oldest.Enter(false) == nil {
			t.Error("a call has begun on a closed connection")
		}
		watching.Leave(true)
		time.Sleep(notice)
		table.MakeRoom()
		if synctest.Wait(); closed[len(closed)-1] != "watching" || table.held != 0 || len(table.heldBy) != 0 {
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
		table, closed := NewConnTable(10, 1000, zap.NewNop()), make(chan string, 3)
		for _, user := range []string{"shop", "bank", "bank"} {
			socket, _ := net.Pipe()
			sharedConnOf(table.Track(socket, func() { closed <- user })).setUser(user)
			time.Sleep(grace / 3)
		}
		if time.Sleep(time.Millisecond); table.MakeRoom() {
			t.Error("a connection was chosen beside young ones")
		}
		time.Sleep(grace)
		for range 3 { // connections that are leaving still count for their client
			table.MakeRoom()
		}
		if time.Sleep(notice); len(closed) != 2 || <-closed != "bank" || <-closed != "bank" {
			t.Error("not just the two connections of the bank were closed")
		}
	})
}

// steps records how a connection ends.
type steps chan string

func (s steps) Ask()  { s <- "ask" }
func (s steps) Last() { s <- "last" }

// A chosen connection serves the calls that were on their way, and ends only after a time without any.
func TestLeaving(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table, got := NewConnTable(10, 1000, zap.NewNop()), make(steps, 10)
		socket, _ := net.Pipe()
		c := sharedConnOf(table.Track(socket, func() { got <- "release" }))
		c.setFarewell(got)
		after := func(d time.Duration, want ...string) {
			t.Helper()
			time.Sleep(d)
			synctest.Wait()
			var steps []string
			for len(got) > 0 {
				steps = append(steps, <-got)
			}
			if !slices.Equal(steps, want) {
				t.Fatalf("got the steps %v, want %v", steps, want)
			}
		}
		after(time.Hour)
		table.MakeRoom()
		after(notice-1, "ask")
		if c.Enter(true) != nil || !c.Leaving() {
			t.Fatal("a call that has crossed the farewell is refused, or does not learn of it")
		}
		after(time.Hour)
		c.Leave(true)
		after(grace)
		table.MakeRoom()
		after(notice/2, "ask")
		c.touch()
		after(notice - 1)
		after(1, "last", "release")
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
		table := NewConnTable(1000, files, zap.NewNop())
		idle, _ := net.Pipe()
		closed := make(chan struct{})
		c := sharedConnOf(table.Track(idle, func() { close(closed) }))
		c.used.Store(-int64(notice))
		socket, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		if _ = table.Track(socket, nil).Close(); want {
			<-closed
		} else if c.Leaving() || table.Report() != nil {
			t.Errorf("room was made with a limit of %d files", files)
		}
	}
}

func BenchmarkConnshareCall(b *testing.B) {
	socket, _ := net.Pipe()
	c := sharedConnOf(NewConnTable(10, 1000, zap.NewNop()).Track(socket, nil))
	for b.Loop() {
		if c.Enter(false) == nil {
			c.Leave(false)
		}
	}
}
