package releases

import (
	"fmt"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// This release uses the saved index of earlier ones, and the previous release uses the new one. Release 0.3
// refuses it, and loses nothing. See docs/upgrade.md.
func TestSavedIndexOnTheWayThereAndBack(t *testing.T) {
	t.Run("0.3", func(t *testing.T) {
		indexThereAndBack(t, releases[4], "cannot use the saved index", "its checksum is wrong")
	})
	t.Run(previous.number, func(t *testing.T) { indexThereAndBack(t, previous, "loaded the saved index") })
}

// indexThereAndBack upgrades a member and goes back. Then its log must have the texts of back.
func indexThereAndBack(t *testing.T, r *release, back ...string) {
	const keys = 80 // an index is saved from 64 MiB of data on
	old := r.programIfBuilt(t)
	m := cluster.NewMember(t, "m")
	value := strings.Repeat("v", 1<<20)
	for round, x := range []struct {
		program string
		args    []string
		logs    []string
	}{
		{old, nil, nil},
		{cluster.Program(t), []string{r.hold()}, []string{"loaded the saved index"}},
		{old, nil, back},
	} {
		m.Use(x.program, x.args...)
		m.Restart(t)
		for _, text := range x.logs {
			awaitLog(t, m, text)
		}
		c := connect(t, nil, "", m.ClientURL)
		for i := range keys {
			key := fmt.Sprint(i)
			same := clientv3.Compare(clientv3.Version(key), "=", round)
			if !must.Get(c.Txn(t.Context()).If(same).Then(clientv3.OpPut(key, value)).Commit())(t).Succeeded {
				t.Fatalf("key %s does not have version %d", key, round)
			}
		}
		awaitLog(t, m, "saved the index")
		m.Stop()
	}
}
