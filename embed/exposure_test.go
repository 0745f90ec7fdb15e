package embed

import (
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/internal/test/testcert"
)

func TestStartWarnsOfUnintendedAccess(t *testing.T) {
	t.Parallel()
	ca := testcert.New(t)
	bundle := t.TempDir() + "/ca.pem"
	ca.Trust(bundle)
	own := ca.Issue(t.TempDir(), "member", "127.0.0.1")
	for _, intended := range []bool{false, true} {
		core, logs := observer.New(zap.WarnLevel)
		cfg := NewTestConfig(t.TempDir())
		cfg.Logger = zap.New(core)
		cfg.Log.Level = "debug"
		cfg.ListenClientURLs = []string{"https://127.0.0.1:0"}
		cfg.ListenPeerURLs = []string{"https://127.0.0.1:0"}
		cfg.ClientTLS = TLSOptions{CertFile: own.CertFile, KeyFile: own.KeyFile, TrustedCAFile: bundle}
		cfg.PeerTLS = cfg.ClientTLS
		if intended {
			cfg.Pprof = true
			cfg.PeerTLS.AllowedCNs = []string{"member"}
		}
		start(t, cfg)
		for _, text := range []string{"/debug/pprof/", "pass as a member"} {
			if warned := logs.FilterMessageSnippet(text).Len() > 0; warned == intended {
				t.Errorf("intended is %v, but warned of %q is %v", intended, text, warned)
			}
		}
	}
}
