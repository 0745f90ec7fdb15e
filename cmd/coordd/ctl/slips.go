package ctl

// This file has the hints after an empty result. They go to the standard error, and do not change the exit code.

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/internal/base/keytext"
	"github.com/coordd/coordd/internal/operator/history"
	"github.com/coordd/coordd/internal/operator/revert"
)

// hint writes a line for people.
func (p *printer) hint(text string) {
	if text != "" && p.format == "simple" {
		_, _ = fmt.Fprintln(p.errOut, text) // only information
	}
}

const addPrefix = "This was only the key itself. For the keys below it, add --prefix."

// prefixSlip returns a hint if a key without results looks like a pattern or a prefix, and otherwise "".
func prefixSlip(key string, prefix bool) string {
	if start := strings.TrimRight(key, "*"); start != key {
		return fmt.Sprintf("A * is no wildcard. For all keys that begin with the text before it, write: %s",
			keytext.Command(start, "--prefix"))
	}
	if !prefix && strings.HasSuffix(key, "/") {
		return addPrefix
	}
	return ""
}

// hintAtKey writes a hint if get or del has found nothing for one key or prefix. etcdctl writes none.
func (p *printer) hintAtKey(cmd *cobra.Command, found int64, args []string, prefix, fromKey bool) {
	if found == 0 && len(args) == 1 && !fromKey && cmd.Root().Name() != "etcdctl" {
		p.hint(prefixSlip(args[0], prefix))
	}
}

// keysSlip is like prefixSlip, but also looks for keys below the key.
func keysSlip(ctx context.Context, keys history.Keys) string {
	if hint := prefixSlip(keys.Key, keys.Prefix); hint != "" || keys.Prefix {
		return hint
	}
	keys.Key, keys.Prefix = keys.Key+"/", true
	if n, _, err := keys.Count(ctx, 0); err != nil || n == 0 {
		return ""
	}
	return addPrefix
}

// slip returns a hint for a plan without changes, or "" if there is none.
func (r *reverting) slip(ctx context.Context, plan *revert.Plan) string {
	if r.request.Snapshot != nil || r.request.Base != 0 || !lastChangeIs(ctx, r.request.Keys, plan.Revision, plan.Base) {
		return keysSlip(ctx, r.request.Keys)
	}
	return fmt.Sprintf("Revision %d is the last change of these keys. If it is the mistake, use the one before it:\n  %s",
		plan.Revision, r.line(0, "yes", fmt.Sprint("rev=", plan.Revision-1)))
}

// lastChangeIs reports whether revision rev has changed some keys, and no later one up to current has. It reports
// false if it cannot find that out in the time for one response.
func lastChangeIs(ctx context.Context, keys history.Keys, rev, current int64) (found bool) {
	ctx, cancel := context.WithTimeout(ctx, keys.Timeout)
	defer cancel()
	f := keys.Follow(ctx, rev)
	defer f.Close()
	err := f.Until(ctx, current, func(e *kvpb.Event) error {
		if found = e.Kv.ModRevision == rev; !found {
			return errors.New("a later change")
		}
		return nil
	})
	return found && err == nil
}
