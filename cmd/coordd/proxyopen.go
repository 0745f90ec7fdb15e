package main

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/pkg/clock"
)

// authCheckInterval is the timeout of the question whether authentication is on, and the pause before it is repeated.
const authCheckInterval = 5 * time.Second

// warnOfOpenCluster logs a warning if only certificates protect the cluster, and the proxy lends its own to everybody.
// It returns when the cluster has answered, or when ctx ends.
func (o *grpcProxyFlags) warnOfOpenCluster(ctx context.Context, lg *zap.Logger) {
	if o.cluster.CertFile == "" || o.clients.TrustedCAFile != "" {
		return
	}
	c, err := client.New(o.cfg.Endpoints, o.cfg.Client...)
	if err != nil {
		return // the proxy has accepted the same options
	}
	defer c.Close() // always returns nil
	for {
		asking, cancel := context.WithTimeout(ctx, authCheckInterval)
		status, err := c.Users().Status(asking)
		unanswered := err != nil && (asking.Err() != nil || errors.As(err, new(*client.CallError)))
		cancel()
		if err == nil && !status.Enabled {
			lg.Warn("everybody who reaches this proxy can read and change all data: "+
				"authentication is off, and the proxy asks its clients for no certificate",
				zap.String("next-step", "enable authentication (docs/rbac.md), or set --trusted-ca-file"))
		}
		if !unanswered || clock.Sleep(ctx, authCheckInterval) != nil {
			return
		}
	}
}
