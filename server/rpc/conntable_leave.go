package rpc

import "time"

// Farewell tells a client in its protocol that its connection ends. Its methods may block until the write deadline of
// the connection, or until the connection is closed.
type Farewell interface {
	// Ask asks the client to send new calls on another connection, and to close this one. Calls are still served.
	Ask()
	// Last tells the client which of its calls were not read. No further call is served.
	Last()
}

// setFarewell sets the farewell of the connection. It accepts a nil SharedConn.
func (c *SharedConn) setFarewell(f Farewell) {
	if c != nil {
		c.t.mu.Lock()
		defer c.t.mu.Unlock()
		c.farewell = f
	}
}

// Leaving reports whether the connection was chosen to make room, so that its client may close it after the current
// calls. If it reports false after Enter, the client is not asked to do so before Leave. It accepts a nil SharedConn.
func (c *SharedConn) Leaving() bool { return c != nil && c.leaving.Load() }

// touch notes that a call is arriving, so the connection is not idle. It accepts a nil SharedConn.
func (c *SharedConn) touch() {
	if c != nil {
		c.used.Store(int64(time.Since(c.t.began)))
	}
}

// after runs the next step of closing the connection after a delay, unless the connection is closed by then. A nil step
// keeps the connection until MakeRoom chooses it again.
func (c *SharedConn) after(delay time.Duration, step func(Farewell)) {
	c.t.mu.Lock()
	defer c.t.mu.Unlock()
	if c.timer != nil {
		c.timer.Stop()
		c.timer = nil
	}
	if _, open := c.t.all[c]; open && step != nil {
		c.timer = time.AfterFunc(delay, func() {
			c.t.mu.Lock()
			f := c.farewell
			c.t.mu.Unlock()
			step(f)
		})
	}
}

// ask asks the client of an idle connection to leave. f may be nil.
func (c *SharedConn) ask(f Farewell) {
	c.leaving.Store(true)                // before calls is read, for the promise of Leaving
	if f == nil || c.calls.Load() != 0 { // end keeps a connection with a call
		c.end(f)
		return
	}
	c.after(notice, c.end)
	f.Ask()
}

// end closes the connection as soon as it has been unused for notice. It keeps a connection that has a call. f may be
// nil.
func (c *SharedConn) end(f Farewell) {
	busy := c.calls.Load() != 0 // before used is read, so that a call that ends now can still send its response
	if rest := time.Duration(c.used.Load()) + notice - time.Since(c.t.began); !busy && rest > 0 {
		c.after(rest, c.end)
		return
	}
	if busy || !c.calls.CompareAndSwap(0, closing) {
		c.after(0, nil)
		return
	}
	if f != nil && c.SetWriteDeadline(time.Now().Add(notice)) == nil {
		f.Last()
	}
	_ = c.Close() // fails if the client has closed it
	c.release()
}
