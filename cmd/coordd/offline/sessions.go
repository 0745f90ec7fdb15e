package offline

// This file tells the operator what a rebuild or a restore does with sessions.

import (
	"fmt"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/pkg/keytext"
	"github.com/coordd/coordd/recovery/sessions"
)

// sessionStep returns the step for the sessions in the plan of a rebuild.
func sessionStep(keep bool) string {
	if keep {
		return "Keep the sessions. Stop ALL programs that use locks first: two holders may pass their fences."
	}
	return "End the sessions."
}

// printEnded prints the result of a rebuild for the sessions. r may be nil.
func printEnded(w *cli.Lines, r *sessions.Report) {
	if r != nil && r.Ended > 0 {
		w.Line("Ended %s. Their keys expire one TTL after the start.", english.Plural(r.Ended, "session", ""))
	}
}

// printClaims names the locks and claims that do not become free soon. r may be nil.
func printClaims(w *cli.Lines, r *sessions.Report) {
	if r == nil {
		return
	}
	list := func(title string, l sessions.List, ending func(sessions.Claimant) string) {
		if len(l.Leases) > 0 {
			w.Line("%s", title)
		}
		for _, c := range l.Leases {
			keys := keytext.Key(c.Key)
			if c.Keys > 1 {
				keys += " and " + english.Plural(c.Keys-1, "more key", "")
			}
			w.Line("  %s, with a TTL of %d s: %s", keys, c.TTL, ending(c))
		}
		if l.More > 0 {
			w.Line("  and %s", english.Plural(l.More, "more lease", ""))
		}
	}
	list("These locks stay taken for more than 10 minutes. Restart their holders, and then free them:",
		r.LongLocks, func(c sessions.Claimant) string {
			if c.ID == 0 {
				return "coordd lease revoke ID, with the new id that the rebuild prints"
			}
			return fmt.Sprintf("coordd lease revoke %016x", int64(c.ID))
		})
	list("These leases stay, and may hold claims that lost writes have released. Restart their programs:",
		r.Kept, func(c sessions.Claimant) string { return fmt.Sprintf("its lease is %016x", int64(c.ID)) })
}

// warnOfSessions warns if the new member in d has kept sessions of the old cluster.
func warnOfSessions(cmd *cobra.Command, d datadir.Dir) {
	// After an error, the member has started already, or its start reports the cause.
	if found, _ := sessions.InFile(cmd.Context(), d.Data()); found {
		cli.Note(cmd, "Warning: the data have sessions, which their programs can go on renewing. "+
			"So a lock that was released after\n"+
			"these data were written can have two holders, whose fences both pass. Stop the programs that use locks and\n"+
			"elections before you start the cluster. To end the sessions instead, use `coordd rebuild` without --keep-leases.")
	}
}
