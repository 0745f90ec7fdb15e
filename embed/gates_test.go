package embed

import (
	"slices"
	"testing"

	"github.com/coordd/coordd/server"
)

func TestGatesSwitch(t *testing.T) {
	for settings, want := range map[string]server.Config{
		"":                                      {},
		"LeaseCheckpoint=false":                 {NoLeaseCheckpoints: true},
		"AllBeta=false":                         {NoLeaseCheckpoints: true, NoWriteRetry: true, NoCompactCheck: true},
		"AllAlpha=true":                         {PriorityRevoke: true, InitialCheck: true},
		"CompactHashCheck=false":                {NoCompactCheck: true},
		"WriteRetry=false,PriorityRequest=true": {NoWriteRetry: true, PriorityRevoke: true},
	} {
		n := &Node{cfg: NewConfig(), listeners: &listeners{}}
		n.cfg.FeatureGates = settings
		got := n.serverConfig()
		if got.NoLeaseCheckpoints != want.NoLeaseCheckpoints || got.NoWriteRetry != want.NoWriteRetry || got.PriorityRevoke != want.PriorityRevoke ||
			got.NoCompactCheck != want.NoCompactCheck || got.InitialCheck != want.InitialCheck {
			t.Errorf("%q gives %+v", settings, got)
		}
	}
}

func TestIdleGates(t *testing.T) {
	got := idleGates("StopGRPCServiceOnDefrag=true,FastLeaseKeepAlive=true,SetMemberLocalAddr=true,LeaseCheckpoint=true")
	if want := []feature{"SetMemberLocalAddr", "StopGRPCServiceOnDefrag"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
