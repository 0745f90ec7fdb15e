package hosts

import (
	"context"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
)

// Route leads to the members, directly or through a proxy. Its clients live as long as the deployment.
type Route struct {
	Name      string
	Endpoints []string
	Native    *client.Client
	Etcd      *clientv3.Client
	HTTP      *http.Client

	d *Deployment
}

// addRoute adds a route, whose connections to the members come from a machine.
func (d *Deployment) addRoute(name, machine string, endpoints ...string) {
	t, config := d.t, d.Site.Cluster.TLS
	r := &Route{Name: name, Endpoints: endpoints, d: d}
	r.Native = must.Get(client.New(endpoints, client.WithTLS(config)))(t)
	t.Cleanup(func() { _ = r.Native.Close() })

	// By default, gRPC waits for up to two minutes before it connects again.
	reconnect := grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: attemptLimit}
	reconnect.Backoff.MaxDelay = 2 * time.Second
	r.Etcd = must.Get(clientv3.New(clientv3.Config{
		Endpoints: endpoints, TLS: config, Logger: zap.NewNop(),
		DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 3 * time.Second,
		DialOptions: []grpc.DialOption{grpc.WithConnectParams(reconnect)},
	}))(t)
	t.Cleanup(func() { _ = r.Etcd.Close() })

	r.HTTP = &http.Client{Transport: &http.Transport{TLSClientConfig: config.Clone()}}
	t.Cleanup(r.HTTP.CloseIdleConnections)

	d.Routes = append(d.Routes, r)
	d.Site.Groups = append(d.Site.Groups, []string{machine})
}

// Command returns a command of the CLI that uses the route.
func (r *Route) Command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, cluster.Program(r.d.t), args...)
	cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"),
		"COORDD_ENDPOINTS=" + strings.Join(r.Endpoints, ","),
		"COORDD_CREDENTIALS=" + r.d.credentials,
		"COORDD_DIAL_TIMEOUT=" + attemptLimit.String(),
		"COORDD_COMMAND_TIMEOUT=" + attemptLimit.String(),
	}
	return cmd
}
