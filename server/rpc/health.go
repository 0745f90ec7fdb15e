package rpc

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	grpchealth "google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/coordd/coordd/server/internal/health"
)

const (
	// liveService is the name under which the health service answers like /livez. Without a name, it answers like
	// /readyz.
	liveService = "livez"
	// healthLook is the interval at which a watch of the health reads the state of the member.
	healthLook = 250 * time.Millisecond
)

// healthService is gRPC's health service for the state of a member.
type healthService struct {
	*grpchealth.Server
	state func() health.State
	off   atomic.Bool // see Services.SetServing

	mu      sync.Mutex // guards serving
	serving bool       // the status in Server
}

func newHealthService(state func() health.State) *healthService {
	h := &healthService{Server: grpchealth.NewServer(), state: state, serving: true}
	h.SetServingStatus(liveService, healthpb.HealthCheckResponse_SERVING)
	return h
}

// refresh passes the current state to the server.
func (h *healthService) refresh() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if serving := !h.off.Load() && h.state().Ready(); serving != h.serving { // each call wakes all watches
		h.serving = serving
		h.SetServingStatus("", servingStatus(serving))
	}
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
	h.refresh()
	ended := make(chan error, 1)
	go func() { ended <- h.Server.Watch(r, stream) }()
	tick := time.NewTicker(healthLook)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			h.refresh()
		case err := <-ended:
			return err
		}
	}
}
