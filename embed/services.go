package embed

// This file serves Config.Services on the gRPC server of the member.

import (
	"context"
	"fmt"
	"strings"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/server/rpc"
)

// hostServices puts the services of the program on a gRPC server. The member's own checks wrap its handlers, and are no
// interceptors, so they do not apply to these services.
type hostServices struct {
	front *front
	cfg   *Config
	conn  grpc.ClientConnInterface

	codecWarning sync.Once

	// The fields below do not change once the server exists.
	server *grpc.Server
	// methods has the full names of the program's methods.
	methods map[string]bool
	// clash is the error about a service that both the program and the member have.
	clash error
}

// registerFirst registers the services of the program, and returns the registrar for those of the member. The program
// comes first, because gRPC exits the process if a service is registered twice.
func (h *hostServices) registerFirst(server *grpc.Server) grpc.ServiceRegistrar {
	h.cfg.Services(server, h.conn)
	h.server = server
	h.methods = map[string]bool{}
	for service, info := range server.GetServiceInfo() {
		for _, m := range info.Methods {
			h.methods["/"+service+"/"+m.Name] = true
		}
	}
	return h
}

// RegisterService registers a service of the member, unless the program has one with its name. That is an error, except
// for reflection: etcd has none, so programs bring their own.
func (h *hostServices) RegisterService(desc *grpc.ServiceDesc, impl any) {
	_, taken := h.server.GetServiceInfo()[desc.ServiceName]
	switch {
	case !taken:
		h.server.RegisterService(desc, impl)
	case !strings.HasPrefix(desc.ServiceName, "grpc.reflection."):
		h.clash = fmt.Errorf("embed: Config.Services registers %s, which the member serves itself: "+
			"remove that service, or serve it on another port", desc.ServiceName)
	}
}

// owns reports whether the call of ctx is for the program. The name in an interceptor's info would not do, because
// generated code chooses it.
func (h *hostServices) owns(ctx context.Context) bool {
	method, _ := grpc.Method(ctx)
	return h.methods[method]
}

// unary implements grpc.UnaryServerInterceptor.
func (h *hostServices) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	if !h.owns(ctx) {
		return next(ctx, req)
	}
	if err := h.checkCodec(ctx); err != nil {
		return nil, err
	}
	const isStream = false
	return h.call(ctx, isStream, func() (any, error) {
		ctx := withPlainPeer(ctx)
		if intercept := h.cfg.ServicesUnaryInterceptor; intercept != nil {
			return intercept(ctx, req, info, next)
		}
		return next(ctx, req)
	})
}

// stream implements grpc.StreamServerInterceptor.
func (h *hostServices) stream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	if !h.owns(ss.Context()) {
		return next(srv, ss)
	}
	const isStream = true
	_, err := h.call(ss.Context(), isStream, func() (any, error) {
		ss := streamWithContext{withHostCodec(ss), withPlainPeer(ss.Context())}
		if intercept := h.cfg.ServicesStreamInterceptor; intercept != nil {
			return nil, intercept(srv, ss, info, next)
		}
		return nil, next(srv, ss)
	})

	// Many handlers return nil when their context ends. The client must not take such a stream for complete.
	if err == nil {
		return ss.Context().Err()
	}
	return err
}

// call runs a handler of the program in its own goroutine, so that the call can end before the handler when the node
// closes. Only the end of a call interrupts its Recv and Send, and gRPC's Stop waits for all calls.
func (h *hostServices) call(ctx context.Context, isStream bool, handler func() (any, error)) (any, error) {
	// A connection without counted calls is idle, and may be closed to make room for another one.
	conn := rpc.SharedConnFrom(ctx)
	if err := conn.Enter(isStream); err != nil {
		return nil, err
	}
	defer conn.Leave(isStream)

	f := h.front
	if err := f.enterHost(); err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	var reply any
	done := make(chan error, 1)
	go func() {
		defer f.host.leave()
		var err error
		reply, err = handler()
		done <- err
	}()

	// Streams end when the listeners close. Unary calls have time to finish after that.
	end := f.host.stopped
	if isStream {
		end = f.ending
	}
	select {
	case err := <-done:
		return reply, err
	case <-end.Done():
		return nil, grpcerr.ToStatus(errs.ErrStopped)
	}
}
