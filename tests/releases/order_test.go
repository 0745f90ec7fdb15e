package releases

import (
	"encoding/json"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// orderAnswers describe a folder whose members were given an order.
type orderAnswers struct {
	Order string
	// Values is the last result of valuesOf.
	Values []string
}

// writeOrder lets the second member wait with an order to rebuild on the first one. If carriedOut is set, the first
// member then rebuilds, and takes a write. The third member never sees the order.
func (f *folder) writeOrder(t *testing.T, r *release, carriedOut bool) (a orderAnswers) {
	program, first, second := r.program(t), f.Members[0], f.Members[1]
	f.startFilled(t, r)
	a.Values = valuesOf(t, "root", first.ClientURL)
	f.Kill()

	plan := must.Get(f.command(program, first, "rebuild", "--dry-run", "-w=json", "--on", first.Name))(t)
	var printed struct{ Order string }
	must.OK(t, json.Unmarshal([]byte(plan), &printed))
	a.Order = printed.Order

	second.Use(program, "--rebuild", a.Order)
	must.OK(t, second.Start())
	awaitLog(t, second, "must rebuild the cluster first")
	second.Kill()
	if carriedOut {
		first.Use(program, "--rebuild", a.Order)
		first.Restart(t)
		putAsRoot(t, first, "after the rebuild")
		a.Values = valuesOf(t, "root", first.ClientURL)
		first.Kill()
	}
	return a
}

// The current release completes an order of an earlier one, and does not carry it out twice.
func TestOldOrders(t *testing.T) {
	t.Parallel()
	for _, r := range since("0.9.0") {
		for stage, carriedOut := range map[string]bool{"waiting": false, "carried-out": true} {
			t.Run(r.number+"/"+stage, func(t *testing.T) {
				t.Parallel()
				f, want := storedFolder(t, r.number+"-order-"+stage, func(f *folder) orderAnswers {
					return f.writeOrder(t, r, carriedOut)
				})
				for _, m := range f.Members {
					m.Use(cluster.Program(t), "--rebuild", want.Order)
				}
				f.Start(t)
				for _, m := range f.Members {
					wantSame(t, valuesOf(t, "root", m.ClientURL), want.Values)
					keptFiles(t, m)
				}
			})
		}
	}
}
