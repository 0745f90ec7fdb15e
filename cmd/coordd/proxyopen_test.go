package main

import (
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

func TestProxyWarnsOfOpenCluster(t *testing.T) {
	testenv.SkipLong(t)
	member, asRoot := clusterWithSecret(t)
	succeeds(t, "credentials proxy --proxy 127.0.0.1 --out proxy"+asRoot)
	expectSilence := func(clientCA string) {
		t.Helper()
		o := &grpcProxyFlags{credentials: "proxy", maxReceive: 1 << 20}
		o.cfg.Endpoints = strings.Fields(member)[1:]
		o.clients.TrustedCAFile = clientCA
		must.OK(t, o.readCredentials())
		o.cfg.Client = must.Get(o.options())(t)
		core, logs := observer.New(zap.WarnLevel)
		ctx := testnode.Context(t)
		o.warnOfOpenCluster(ctx, zap.New(core))
		if logs.Len() > 0 || ctx.Err() != nil {
			t.Errorf("got %v, %v", logs.All(), ctx.Err())
		}
	}
	expectSilence("")
	succeeds(t, "auth disable"+asRoot)
	expectSilence("proxy/ca.pem")
	serving(t, "grpc-proxy start --credentials proxy --listen-addr 127.0.0.1:0"+member, "everybody who reaches this proxy")
}
