package target

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// Links carries the traffic between the members of a cluster and can cut it.
type Links struct {
	c     *Cluster
	mu    sync.Mutex
	cut   map[*Member]bool
	conns map[*link]bool
}

// link is one connection between two members.
type link struct {
	from, to *Member
	a, b     net.Conn
}

// Linked is like Start, but the members connect to each other through Links.
func Linked(t testing.TB, n int, flags ...string) (*Cluster, *Links) {
	t.Helper()
	listen := map[*Member]string{}
	c := prepare(t, n, func(m *Member) { listen[m], m.PeerURL = m.PeerURL, URL(t) }, flags)
	l := &Links{c: c, cut: map[*Member]bool{}, conns: map[*link]bool{}}
	for _, m := range c.Members {
		ln, err := net.Listen("tcp", strings.TrimPrefix(m.PeerURL, "http://"))
		Must(t, err)
		t.Cleanup(func() { ln.Close() })
		go l.serve(ln, m, strings.TrimPrefix(listen[m], "http://"))
		m.SetFlag("--listen-peer-urls", listen[m])
	}
	for _, m := range c.Members {
		m.Start()
	}
	c.WaitReady()
	return c, l
}

// Cut disconnects a member from all others. Clients still reach it.
func (l *Links) Cut(m *Member) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cut[m] = true
	for x := range l.conns {
		if x.from == m || x.to == m {
			x.a.Close()
			x.b.Close()
		}
	}
}

// Heal lets the member connect to the others again.
func (l *Links) Heal(m *Member) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.cut, m)
}

func (l *Links) serve(ln net.Listener, to *Member, addr string) {
	for {
		a, err := ln.Accept()
		if err != nil {
			return
		}
		go l.carry(a, to, addr)
	}
}

// carry forwards one connection until either end closes it or the link is cut.
func (l *Links) carry(a net.Conn, to *Member, addr string) {
	defer a.Close()
	if l.isCut(to) {
		return
	}
	from := l.owner(a.RemoteAddr().(*net.TCPAddr).Port)
	if l.isCut(from) {
		return
	}
	b, err := net.Dial("tcp", addr)
	if err != nil {
		return
	}
	defer b.Close()
	x := &link{from, to, a, b}
	l.mu.Lock()
	if l.cut[to] || l.cut[from] {
		l.mu.Unlock()
		return
	}
	l.conns[x] = true
	l.mu.Unlock()
	done := make(chan bool, 2)
	pipe := func(dst, src net.Conn) {
		io.Copy(dst, src)
		done <- true
	}
	go pipe(a, b)
	go pipe(b, a)
	<-done
	l.mu.Lock()
	delete(l.conns, x)
	l.mu.Unlock()
}

func (l *Links) isCut(m *Member) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.cut[m]
}

// owner finds the member whose process has the local TCP port.
func (l *Links) owner(port int) *Member {
	inode := ""
	for _, f := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		b, _ := os.ReadFile(f)
		for _, line := range strings.Split(string(b), "\n") {
			w := strings.Fields(line)
			if len(w) > 9 && strings.HasSuffix(w[1], fmt.Sprintf(":%04X", port)) && w[9] != "0" {
				inode = "socket:[" + w[9] + "]"
			}
		}
	}
	for _, m := range l.c.Members {
		fds, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", m.process.Pid()))
		for _, fd := range fds {
			if s, _ := os.Readlink(fd); s == inode {
				return m
			}
		}
	}
	return nil
}
