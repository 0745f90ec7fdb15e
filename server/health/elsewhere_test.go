package health

import "testing"

func TestDivergedLeaderSendsClientsElsewhereWhileItResigns(t *testing.T) {
	if !(State{Diverged: true, NoLeader: true}).Elsewhere() || (State{NoLeader: true}).Elsewhere() {
		t.Error("without a leader, only the diverged member should send its clients away")
	}
}
