package rpc

import (
	"context"
	"sync"

	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/server/health"
)

// liveService is the name under which the health service answers like /livez. Without a name, it answers like
// /readyz.
const liveService = "livez"

// healthService is gRPC's health service for the state of a member. It does not build on gRPC's package health, whose
// import turns on health checks in all gRPC clients of a program whose service configuration asks for them.
type healthService struct {
	healthpb.UnimplementedHealthServer
	follow func() (health.State, <-chan struct{})

	mu sync.Mutex // guards the fields below
	// off reports whether Services.SetServing has turned the service off.
	off      bool
	switched chan struct{} // closed and replaced when off is set
}

func newHealthService(follow func() (health.State, <-chan struct{})) *healthService {
	return &healthService{follow: follow, switched: make(chan struct{})}
}

// setOff sets whether the status without a name is NOT_SERVING in all states of the member.
func (h *healthService) setOff(off bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	close(h.switched)
	h.off = off
	h.switched = make(chan struct{})
}

// current returns the status of a service. It may have changed when one of the channels is closed.
func (h *healthService) current(service string) (r *healthpb.HealthCheckResponse, changed, switched <-chan struct{}) {
	r = &healthpb.HealthCheckResponse{Status: healthpb.HealthCheckResponse_SERVICE_UNKNOWN}
	switch service {
	case liveService:
		r.Status = healthpb.HealthCheckResponse_SERVING
	case "":
		var state health.State
		state, changed = h.follow()
		h.mu.Lock()
		defer h.mu.Unlock()
		r.Status = servingStatus(!h.off && state.Ready())
		switched = h.switched
	}
	return r, changed, switched
}

func servingStatus(serving bool) healthpb.HealthCheckResponse_ServingStatus {
	if serving {
		return healthpb.HealthCheckResponse_SERVING
	}
	return healthpb.HealthCheckResponse_NOT_SERVING
}

// Check returns the status of a service.
func (h *healthService) Check(_ context.Context, r *healthpb.HealthCheckRequest,
) (*healthpb.HealthCheckResponse, error) {
	resp, _, _ := h.current(r.GetService())
	if resp.Status == healthpb.HealthCheckResponse_SERVICE_UNKNOWN {
		return nil, status.Error(codes.NotFound, "unknown service")
	}
	return resp, nil
}

// List returns the status of all services.
func (h *healthService) List(context.Context, *healthpb.HealthListRequest) (*healthpb.HealthListResponse, error) {
	all := map[string]*healthpb.HealthCheckResponse{}
	for _, service := range []string{"", liveService} {
		all[service], _, _ = h.current(service)
	}
	return &healthpb.HealthListResponse{Statuses: all}, nil
}

// Watch sends the status of a service, and each change.
func (h *healthService) Watch(r *healthpb.HealthCheckRequest, stream healthpb.Health_WatchServer) error {
	for sent := healthpb.HealthCheckResponse_UNKNOWN; stream.Context().Err() == nil; {
		resp, changed, switched := h.current(r.GetService())
		if resp.Status != sent {
			if sent = resp.Status; stream.Send(resp) != nil {
				break
			}
		}
		select {
		case <-changed:
		case <-switched:
		case <-stream.Context().Done():
		}
	}
	return status.Error(codes.Canceled, "the stream has ended")
}
