package ctl

// This file has the hints for keys that match nothing. They go to the standard error, and do not change the exit code.

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/coordd/coordd/admin/browse"
	"github.com/coordd/coordd/admin/revert"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/pkg/keytext"
	"github.com/coordd/coordd/pkg/lazy"
)

const addPrefix = "This was only the key itself. For the keys below it, add --prefix."

var (
	// wildcard matches what a shell would expand. Other brackets are common in keys, as in [::1].
	wildcard = lazy.Regexp(`[*?]|\[\w-\w\]`)
	// keyArgument matches a word of a command's usage that stands for keys.
	keyArgument = lazy.Regexp(`^[<[](key|prefix)[]>]$`)
)

// hintAtPatterns writes a hint for each key or prefix of a command line that looks like a pattern, unless keys really
// begin with it. It finds them by the usage and the names of the flags, so a new command needs no code for that.
func (s *settings) hintAtPatterns(cmd *cobra.Command, args []string) {
	if cli.IsEtcdctl(cmd) || cmd.Name() == "put" { // put names a new key
		return
	}
	var typed, flag []string
	for i, word := range strings.Fields(strings.Replace(cmd.Use, "[flags]", "", 1))[1:] {
		if i < len(args) && keyArgument().MatchString(word) {
			typed = append(typed, args[i])
		}
	}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		switch list, isList := f.Value.(pflag.SliceValue); {
		case !strings.HasSuffix(f.Name, "prefix"):
		case isList:
			typed = append(typed, list.GetSlice()...)
		case f.Value.Type() == "string":
			typed = append(typed, f.Value.String())
		case f.Name == "prefix":
			flag = []string{"--prefix"}
		}
	})
	for _, key := range typed {
		at := wildcard().FindStringIndex(key)
		if at == nil || !s.lacksPrefix(cmd.Context(), key) {
			continue
		}
		start := key[:at[0]]
		words := keytext.Command(start) // it replaces the pattern in its place
		if flag != nil {
			words = keytext.WithFlags(start, flag...)
		}
		step := "For all keys that begin with the text before it, write: " + words
		if start != strings.TrimRight(key, "*") { // that prefix would select more than the pattern, also for del
			step = "To see the keys that begin with the text before it, run: " + keytext.Command("coordd", "ls", "--", start)
		}
		s.Printer(cmd).Hint(fmt.Sprintf("A %s is no wildcard. %s", key[at[0]:at[1]], step))
	}
}

// lacksPrefix reports whether a member has answered that it has no keys with a prefix for this user.
func (s *settings) lacksPrefix(ctx context.Context, prefix string) bool {
	c, err := s.connect()
	if err != nil {
		return false
	}
	defer c.Close() // always returns nil
	ctx, cancel := context.WithTimeout(ctx, s.commandTimeout)
	defer cancel()
	r, err := c.Get(ctx, prefix, client.WithPrefix(), client.WithCountOnly(), client.WithSerializable())
	return err == nil && r.Count == 0 || errors.Is(err, errs.ErrPermissionDenied)
}

// prefixSlip returns a hint if a key without results looks like a prefix, and otherwise "".
func prefixSlip(key string, prefix bool) string {
	if !prefix && strings.HasSuffix(key, "/") {
		return addPrefix
	}
	return ""
}

// hintAtKey writes a hint if get or del has found nothing for one key or prefix. etcdctl writes none.
func hintAtKey(p *cli.Printer, cmd *cobra.Command, found int64, args []string, prefix, fromKey bool) {
	if found == 0 && len(args) == 1 && !fromKey && !cli.IsEtcdctl(cmd) {
		p.Hint(prefixSlip(args[0], prefix))
	}
}

// keysSlip is like prefixSlip, but also looks for keys below the key.
func keysSlip(ctx context.Context, keys browse.HistoryKeys) string {
	if hint := prefixSlip(keys.Key, keys.Prefix); hint != "" || keys.Prefix {
		return hint
	}
	keys.Key += "/"
	keys.Prefix = true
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
func lastChangeIs(ctx context.Context, keys browse.HistoryKeys, rev, current int64) (found bool) {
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
