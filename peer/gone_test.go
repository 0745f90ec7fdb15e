package peer

import (
	"context"
	"net"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

// suspecting returns a member 1 and the number of its reports that member 2 is gone.
func suspecting(t *testing.T, opts ...options) (*end, *atomic.Int64) {
	reports := new(atomic.Int64)
	return newEnd(t, 1, "", append(opts, func(c *Config) {
		c.Gone = func(id uint64) {
			if reports.Add(1); id != 2 {
				t.Errorf("member %x is reported", id)
			}
		}
	})...), reports
}

// faultyDialer fails with the error in fail, or connects if that is 0.
type faultyDialer struct {
	fail  atomic.Uintptr
	tries atomic.Int64
	last  atomic.Pointer[net.Conn]
}

func (d *faultyDialer) use(c *Config) {
	c.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
		defer d.tries.Add(1)
		if errno := d.fail.Load(); errno != 0 {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.Errno(errno)}
		}
		conn, err := Dialing{}.dial(ctx, addr)
		if err == nil {
			d.last.Store(&conn)
		}
		return conn, err
	}
}

// breakWith closes the last connection, and waits until some tries have failed with errno.
func (d *faultyDialer) breakWith(t *testing.T, errno syscall.Errno) {
	d.fail.Store(uintptr(errno))
	_ = (*d.last.Load()).Close() // may be closed already
	before := d.tries.Load()
	poll(t, "tried again", func() bool { return d.tries.Load() >= before+3 })
}

func TestClosedMemberIsGone(t *testing.T) {
	a, reports := suspecting(t)
	b := newEnd(t, 2, socket(t))
	a.knows(b)
	b.knows(a)
	a.connected(b)
	b.connected(a)
	if reports.Load() != 0 {
		t.Fatal("a running member is reported")
	}
	must.OK(t, b.tr.Close())
	poll(t, "reported again and again", func() bool { return reports.Load() >= 2 })
}

// A member is gone only when its stream has ended and its address refuses connections, in either order.
func TestGoneNeedsBothSigns(t *testing.T) {
	for _, refusalFirst := range []bool{true, false} {
		var d faultyDialer
		a, reports := suspecting(t, d.use)
		b := newEnd(t, 2, "")
		a.knows(b)
		b.knows(a)
		a.connected(b)
		b.connected(a)
		if refusalFirst {
			d.breakWith(t, syscall.ECONNREFUSED)
		} else {
			b.tr.Remove(1)
			for _, errno := range []syscall.Errno{syscall.ECONNRESET, syscall.ETIMEDOUT, syscall.EHOSTUNREACH} {
				d.breakWith(t, errno)
			}
		}
		if reports.Load() != 0 {
			t.Fatalf("refusal first: %t; the member is reported after one sign", refusalFirst)
		}
		b.tr.Remove(1)
		d.fail.Store(uintptr(syscall.ECONNREFUSED))
		poll(t, "reported", func() bool { return reports.Load() > 0 })
	}
}

// A member may have a peer URL at which it never listens.
func TestRefusalAtAnUnusedAddress(t *testing.T) {
	var d faultyDialer
	unused := socket(t)
	a, reports := suspecting(t, func(c *Config) {
		d.use(c)
		faulty := c.Dialer
		c.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
			if addr == "unix:"+unused {
				return Dialing{}.dial(ctx, addr)
			}
			return faulty(ctx, addr)
		}
	})
	b := newEnd(t, 2, "")
	must.OK(t, a.tr.Update(2, []string{"unix://" + unused, b.url()}))
	a.connected(b)
	if d.breakWith(t, syscall.ETIMEDOUT); reports.Load() != 0 {
		t.Error("the member is reported")
	}
}
