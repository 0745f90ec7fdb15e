package ctl

// This file names the waits for members.

import (
	"context"
	"io"
	"strings"

	"github.com/coordd/coordd/cmd/coordd/cli"
)

// awaitResponse begins a wait for any of the endpoints.
func awaitResponse(ctx context.Context, endpoints ...string) (end func()) {
	return cli.BeginWait(ctx, "waiting for a response from "+strings.Join(endpoints, ","))
}

// callContext returns a context that ends after --command-timeout. Until it ends, the command waits for a response.
func (cn *connection) callContext(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, cn.commandTimeout)
	end := awaitResponse(ctx, cn.endpoints...)
	return ctx, func() {
		end()
		cancel()
	}
}

// awaitOutput begins a wait for a response, which the first output of p ends. Later delays may be those of a pager.
func (cn *connection) awaitOutput(ctx context.Context, p *cli.Printer) (end func()) {
	end = awaitResponse(ctx, cn.endpoints...)
	p.Out = notifyingWriter{to: p.Out, notify: end}
	return end
}

// notifyingWriter calls notify before each write.
type notifyingWriter struct {
	to     io.Writer
	notify func()
}

func (w notifyingWriter) Write(p []byte) (int, error) {
	w.notify()
	return w.to.Write(p)
}
