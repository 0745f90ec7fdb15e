package boot

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/cluster/ask"
	"github.com/coordd/coordd/cluster/lineage"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/clock"
)

const (
	// goneAfter is the silence after which a member of the archived cluster counts as lost, and a copy of the archive as
	// complete.
	goneAfter = 10 * time.Second
	// callerWait is the time for which a founder listens for members that the archive does not name. A member that knows
	// its address calls it ten times a second.
	callerWait = time.Second
)

// awaitGone returns nil when no member of the replayed state has data any more, and no other member calls. It returns an
// error as soon as it finds one. Then the founders are a copy of a cluster that runs, or the archive may be behind.
func (c *seeder) awaitGone(ctx context.Context) error {
	own, err := member.ParsePeerURLs(c.PeerURLs)
	if err != nil {
		return err
	}
	others := slices.DeleteFunc(slices.Clone(c.state.PeerURLs), func(url string) bool { return slices.Contains(own, url) })
	for {
		began, gone, survivor := time.Now(), time.Since(c.began) >= callerWait, ""
		for _, a := range ask.All(ctx, goneAfter/2, others, c.survives) {
			if a.Err == nil {
				delete(c.silent, a.To)
				survivor = cmp.Or(survivor, a.Value)
				continue
			}
			if c.silent[a.To].IsZero() {
				c.silent[a.To] = began
				c.Logger.Info("a member of the cluster in the archive does not answer; waiting in case it has survived",
					zap.String("peer-url", a.To), zap.Duration("for", goneAfter))
			}
			gone = gone && time.Since(c.silent[a.To]) >= goneAfter
		}
		if urls, at := c.Network.LastCaller(); survivor == "" && len(urls) > 0 && time.Since(at) < goneAfter {
			survivor = fmt.Sprintf("the member at %s still has data, and contacts this one", urls[0])
		}
		if survivor != "" {
			return fmt.Errorf("%s. If its cluster serves and this member belongs to it, restart this one with only that address in --join. "+
				"If its voters are lost, it may have newer writes than the archive: stop all members, run `coordd rebuild` "+
				"on its machine, and start it before the others. Or stop only that member to give up those writes. "+
				"Only a separate cluster, such as staging, needs another --backup-url: "+
				"`coordd rebuild --as-copy` gives it these data", survivor)
		}
		if gone || clock.Sleep(ctx, callerWait/4) != nil {
			return ctx.Err()
		}
	}
}

// survives describes the member at a peer URL if it may have data, or returns "". It returns an error if the member is
// gone only if its silence lasts.
func (c *seeder) survives(ctx context.Context, url string) (string, error) {
	found := ask.Prober{Network: c.Network, Limit: goneAfter / 2}.Probe(ctx, ask.Address{URL: url})
	switch verdict := ask.ForRestore.Judge(found); {
	case verdict == ask.Wait:
		return "", found.Err
	case verdict == ask.Doubt:
		return fmt.Sprintf("the archive names the member at %s, which runs, but cannot be asked for its data (%v). "+
			"If an unrelated server has that address now, restore by hand with `coordd rebuild`", url, found.Err), nil
	case verdict == ask.Counts && c.seen.continuedBy(lineage.Of(found.Info)):
		return fmt.Sprintf("the archive names the member at %s, which still has data of cluster %v",
			url, member.ID(found.Info.ClusterId)), nil
	}
	return "", nil
}

// continuedBy reports whether a cluster is one of those in the archive, or has begun with the data of one.
func (s *sight) continuedBy(c lineage.Cluster) bool {
	return slices.ContainsFunc(s.origins, func(origin uint64) bool {
		relation := lineage.Relate(c, lineage.Cluster{Origin: origin})
		return relation.OneOrigin() || relation == lineage.Successor
	})
}
