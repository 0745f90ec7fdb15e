package console

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc/peer"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

// testMemory is the memory of the console in these tests.
const testMemory = 8 << 20

// slowWriter is a client that reads nothing of a successful response until read is closed.
type slowWriter struct {
	*httptest.ResponseRecorder
	stalled chan<- bool // gets true at the first write
	read    <-chan struct{}
}

func (w *slowWriter) Write(p []byte) (int, error) {
	if w.Code == http.StatusOK && w.Body.Len() == 0 {
		w.stalled <- true
		<-w.read
	}
	return w.ResponseRecorder.Write(p)
}

// requestFrom returns a request of the page on a host.
func requestFrom(t *testing.T, host byte, route string, q query) *http.Request {
	body, err := json.Marshal(q)
	must.OK(t, err)
	ctx := peer.NewContext(testnode.Context(t), &peer.Peer{Addr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, host)}})
	r := httptest.NewRequestWithContext(ctx, http.MethodPost, apiPath+route, bytes.NewReader(body))
	r.Header.Set(userHeader, "")
	return r
}

func smallConsole(s *site) *handler {
	h := newHandler(Config{Conn: s.node.Conn()}).(*handler)
	h.memory = newMemory(testMemory)
	return h
}

// Responses that nobody reads fill the memory, but no more. One host gets at most half of it.
func TestMemoryOfAllRequests(t *testing.T) {
	s := newSite(t, nil)
	s.put(strings.Repeat("k", 150_000))
	h, read := smallConsole(s), make(chan struct{})
	var requests sync.WaitGroup
	// stall starts a request, and reports whether it has got a response, which it then keeps in memory.
	stall := func(host byte) bool {
		outcome := make(chan bool, 2)
		w, r := &slowWriter{httptest.NewRecorder(), outcome, read}, requestFrom(t, host, "list", query{})
		requests.Go(func() {
			if h.ServeHTTP(w, r); w.Code != http.StatusOK && !strings.Contains(w.Body.String(), "no memory for this request now") {
				t.Errorf("%d %s", w.Code, w.Body)
			}
			outcome <- false
		})
		return <-outcome
	}
	const responseBytes = 200_000
	var stalled []int // by host
	total := 0
	for host := range byte(20) {
		n := 0
		for ; total*responseBytes <= testMemory && stall(host+1); n++ {
			total++
		}
		stalled = append(stalled, n)
	}
	if held := h.memory.Stats().Held; total*responseBytes > testMemory || stalled[0]*responseBytes > testMemory/2 || stalled[1] == 0 || stalled[19] > 0 || held < testMemory*3/4 {
		t.Errorf("responses by host %v, in %d bytes", stalled, held)
	}
	close(read)
	requests.Wait()
	if held := h.memory.Stats().Held; held != 0 || !stall(1) {
		t.Errorf("after the responses were read, %d bytes are held, or a request fails", held)
	}
	requests.Wait()
}

// The messages of calls and of watches count, and so do the buffers of an undo.
func TestMemoryOfOneRequest(t *testing.T) {
	s := newSite(t, nil)
	for i := range 6 {
		s.put(fmt.Sprint("a/", i, strings.Repeat("k", 1<<20)))
	}
	s.put("b")
	h := smallConsole(s)
	check := func(route string, q query) {
		t.Helper()
		w := httptest.NewRecorder()
		h.ServeHTTP(w, requestFrom(t, 1, route, q))
		if held := h.memory.Stats().Held; w.Code != http.StatusTooManyRequests || !strings.Contains(w.Body.String(), "more memory than the console has: use the CLI\"") || held != 0 {
			t.Errorf("%s: %d %.200s, %d bytes are held", route, w.Code, w.Body, held)
		}
	}
	check("search", query{})
	rev := s.remove("a/")
	check("history", query{Prefix: true, Since: rev - 1})
	check("preview", query{Prefix: true, Revision: rev})
	_, text := s.call("session", query{})
	var current session
	must.OK(t, json.Unmarshal([]byte(text), &current))
	check("undo", query{Prefix: true, Revision: rev, Base: rev, Rights: current.Revision})
}
