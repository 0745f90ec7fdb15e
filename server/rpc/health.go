package rpc

import (
	"context"
	"sync"
	"sync/atomic"

	grpchealth "google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/coordd/coordd/server/internal/health"
)

// liveService is the name under which the health service answers like /livez. Without a name, it answers like
// /readyz.
const liveService = "livez"

// healthService is gRPC's health service for the state of a member.
type healthService struct {
	*grpchealth.Server
	follow func() (health.State, <-chan struct{})
	off    atomic.Bool // see Services.SetServing

	mu      sync.Mutex // guards serving
	serving bool       // the status in Server
}

func newHealthService(follow func() (health.State, <-chan struct{})) *healthService {
	h := &healthService{Server: grpchealth.NewServer(), follow: follow, serving: true}
	h.SetServingStatus(liveService, healthpb.HealthCheckResponse_SERVING)
	return h
}

// refresh passes the current state to the server. It returns a channel that is closed at the next change.
func (h *healthService) refresh() <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	state, changed := h.follow()
	if serving := !h.off.Load() && state.Ready(); serving != h.serving { // each call wakes all watches
		h.serving = serving
		h.SetServingStatus("", servingStatus(serving))
	}
	return changed
}

func servingStatus(serving bool) healthpb.HealthCheckResponse_ServingStatus {
	if serving {
		return healthpb.HealthCheckResponse_SERVING
	}
	return healthpb.HealthCheckResponse_NOT_SERVING
}

// Check returns the status of a service.
func (h *healthService) Check(ctx context.Context, r *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	h.refresh()
	return h.Server.Check(ctx, r)
}

// List returns the status of all services.
func (h *healthService) List(ctx context.Context, r *healthpb.HealthListRequest) (*healthpb.HealthListResponse, error) {
	h.refresh()
	return h.Server.List(ctx, r)
}

// Watch sends the status of a service, and each change.
func (h *healthService) Watch(r *healthpb.HealthCheckRequest, stream healthpb.Health_WatchServer) error {
	changed := h.refresh()
	ended := make(chan error, 1)
	go func() { ended <- h.Server.Watch(r, stream) }()
	for {
		select {
		case <-changed:
			changed = h.refresh()
		case err := <-ended:
			return err
		}
	}
}
