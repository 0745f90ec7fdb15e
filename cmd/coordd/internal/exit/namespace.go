package exit

// This file adapts advice to an endpoint with a namespace, which refuses some commands.

import "strings"

const (
	quotaListStep   = "`quota list` shows the usage; "
	leaseOwnersStep = "`lease owners` shows the limit, and `lease list` the leases"
	doctorStep      = "this endpoint has a namespace, which hides the cluster: " +
		"run `doctor` with the client URL of a member in --endpoints, or tell the cluster's operator"
)

// ForNamespace returns err with advice that works in a namespace. It returns nil if the advice of err works there.
func ForNamespace(err error) error {
	usual := stepOf(err)
	// The error of a quota has the usage, too.
	step := strings.NewReplacer(quotaListStep, "", leaseOwnersStep, "`lease list` prints the leases").Replace(usual)
	if strings.Contains(step, "`doctor`") {
		step += "\n  " + doctorStep
	}
	if step == usual {
		return nil
	}
	return Advise(err, step)
}
