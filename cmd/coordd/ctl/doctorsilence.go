package ctl

import (
	"context"
	"errors"
	"slices"

	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/doctor"
	"github.com/coordd/coordd/pkg/dial"
	"github.com/coordd/coordd/protocol/errtext"
)

// startSteps is the advice of doctor if no member describes the cluster, and an endpoint is down.
const startSteps = `first start the members that are down, with their data, which loses nothing
  if a member does not start, examine its files: coordd doctor --data-dir DIR`

// disasterSteps follows it if all endpoints are down. A member that waits names its own steps.
const disasterSteps = `only if most members have lost their data, or have damaged files, rebuild the cluster (docs/recovery.md#rebuild-the-cluster):
    1. coordd rebuild --dry-run   on each machine: compares its data with the archive and the backups
    2. coordd rebuild             on ONE machine, with all members stopped; then start that member
    3. coordd rejoin              on each other machine; then start its member
  both commands need the member's settings: see coordd rebuild --help
  a local cluster uses coordd cluster restore instead
  members in containers do that at their start, by an order (docs/recovery.md#rebuild-at-the-start, docs/helm.md)`

// orderSteps replaces both if a member waits with an order.
const orderSteps = `a rebuild has been ordered, and no cluster serves yet: do what the reason of each member says
  each member must run with the same order, and then continues automatically
  see docs/recovery.md#if-a-member-keeps-waiting`

// withDisasterSteps adds that advice to an error if each endpoint is down, or has a member that takes no part.
func withDisasterSteps(err error, answers []doctor.Answer) error {
	if len(answers) == 0 || errors.Is(err, cli.ErrInterrupted) {
		return err
	}
	if slices.ContainsFunc(answers, doctor.Answer.WaitsWithOrder) {
		return cli.AdviseFurther(err, orderSteps)
	}
	for _, a := range answers {
		if errtext.RefusalReason(a.Err) == "" && (answered(a) || lacksDNS(a)) {
			return err
		}
	}
	if slices.ContainsFunc(answers, func(a doctor.Answer) bool { return !answered(a) }) {
		err = cli.AdviseFurther(err, startSteps)
	}
	if !slices.ContainsFunc(answers, answered) {
		err = cli.AdviseFurther(err, disasterSteps)
	}
	return err
}

// answered reports whether a process has answered at the endpoint, if only with an error.
func answered(a doctor.Answer) bool {
	if errtext.RefusalReason(a.Err) != "" { // the reason may quote the member's own failed connections
		return true
	}
	return !errors.Is(a.Err, context.DeadlineExceeded) && !errtext.DialFailed(a.Err)
}

// lacksDNS reports whether the endpoint has failed for a silent name server. Its member may run.
func lacksDNS(a doctor.Answer) bool { return a.Lookup.Unanswered && a.Lookup.Took >= dial.Slow }
