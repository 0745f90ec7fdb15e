package membership

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/backoff"
)

// Joining decides whether a member without data may take part in its cluster. Such a member is new,
// or it has lost its files. If it has lost them, it has forgotten its votes and the entries that it
// acknowledged. With its vote, a leader without committed entries could be elected.
//
// So before Raft runs, the member asks all others. It repeats this until one of these rules
// decides:
//
//  1. A member knows that this one has taken part before, or a member with a leader confirms that it
//     was removed. This member must not take part.
//  2. A member with a leader confirms that this one has never taken part. This member may take
//     part.
//  3. A member belongs to another cluster, so the two were started with different lists of members
//     or different tokens. This member must not take part, or both clusters could have a leader.
//  4. A member has data, but no leader that could confirm anything. This member waits.
//  5. This member and the others without data are a majority. The cluster is new, and this member
//     may take part.
//
// The list of members may be old: after a loss of files, it is that of the configuration. So the member also asks
// those that call it because their cluster lists it. Their answers count only if they have data.
//
// While it waits, the member answers the questions of others and ignores their Raft messages. One
// round of questions takes up to two election timeouts if a member does not answer at all.
//
// The rules miss two cases. First, a member may lose its files between its first vote and the
// publication of its name. That time is short, except for a member that has much to catch up with.
// Second, a majority may have no data while all members that know this one are down. Only waiting
// for every member would exclude these cases.
//
// If the id was made together with the data directory (package founding), a member that has lost its files
// has another id. So only rule 1 applies, which then finds an old copy of the directory, and one round of
// questions is enough.
//
// The rules also have a price. While the members with data are too few to elect a leader, a new
// member has to wait.
//
// Deprecated: A server.Node makes this decision itself, with more evidence.
type Joining struct {
	ID, ClusterID   uint64
	OwnID           bool // the id was made together with the data directory
	Name            string
	DataDir         string
	Members         []*member.Member           // all members of the cluster
	Callers         func() map[uint64][]string // members of the cluster that call this one and may not be in Members, with their peer URLs
	Peers           Informants
	ElectionTimeout time.Duration
	// Pause is the time between two rounds.
	Pause  time.Duration
	Logger *zap.Logger
}

// standing is what another member knows about this one.
type standing int

const (
	silent  standing = iota // no answer, or an answer of a member with another id
	alike                   // the other member has no data either
	foreign                 // the other member belongs to another cluster
	unsure                  // the other member has data, but no leader that could confirm anything
	unknown                 // confirmed: this member has never taken part
	known                   // this member has taken part before or was removed
)

// opinion is the answer of one member.
type opinion struct {
	of       *member.Member
	standing standing
	why      string // completes the sentence "member X …"
}

// firstWarning and nextWarning are the times after which a waiting member logs the reason: for the
// first time, and then again.
const firstWarning, nextWarning = 5 * time.Second, 30 * time.Second

// Wait returns nil when this member may take part or ctx ends. It returns an error if this member
// must not take part.
func (j *Joining) Wait(ctx context.Context) error {
	warn := time.Now().Add(firstWarning)
	for len(j.Members) > 1 && ctx.Err() == nil {
		opinions := j.askAll(ctx)
		if done, err := j.judge(opinions); done {
			return err
		}
		if now := time.Now(); now.After(warn) {
			warn = now.Add(nextWarning)
			j.Logger.Warn("this member has no data and waits for the others: one of them must confirm that it is new, or a majority must be new",
				zap.Strings("others", describe(opinions)))
		}
		backoff.Sleep(ctx, j.Pause)
	}
	return nil
}

// judge applies the rules. done is false if this member must ask again.
func (j *Joining) judge(opinions []opinion) (done bool, err error) {
	var count [known + 1]int
	var stranger opinion
	for _, o := range opinions {
		count[o.standing]++
		if o.standing == foreign {
			stranger = o
		}
		if o.standing == known {
			return true, fmt.Errorf("member %s (%v) has already been bootstrapped: it %s, but %s does not contain its data; it has lost entries that it had acknowledged, so it must not take part again; "+
				"restore its latest files, not an older copy, or remove the member and add it again with an empty data directory (coordd member remove, coordd member add)",
				j.Name, member.ID(j.ID), o.why, j.DataDir)
		}
	}
	switch {
	case count[unknown] > 0 || j.OwnID:
		return true, nil
	case count[foreign] > 0:
		return true, fmt.Errorf("member %s is new in cluster %v of %s, but the member at %s %s; "+
			"start all members of a cluster with the same Config.InitialCluster (--initial-cluster) and Config.ClusterToken (--initial-cluster-token), "+
			"and each new member with an empty data directory",
			j.Name, member.ID(j.ClusterID), urlsOf(j.Members), strings.Join(stranger.of.PeerURLs, ","), stranger.why)
	case count[unsure] > 0:
		return false, nil
	}
	return 1+count[alike] > (1+len(opinions))/2, nil
}

// askAll asks all others concurrently. It returns when all have answered, after two election
// timeouts, or as soon as one answer decides.
func (j *Joining) askAll(ctx context.Context) []opinion {
	ctx, cancel := context.WithTimeout(ctx, 2*j.ElectionTimeout)
	defer cancel()
	others := slices.DeleteFunc(slices.Clone(j.Members), func(m *member.Member) bool { return uint64(m.ID) == j.ID })
	listed := len(others)
	if j.Callers != nil {
		for id, urls := range j.Callers() {
			if !slices.ContainsFunc(j.Members, func(m *member.Member) bool { return uint64(m.ID) == id }) {
				others = append(others, &member.Member{ID: member.ID(id), PeerURLs: urls})
			}
		}
	}
	answers := make(chan opinion, len(others))
	for i, m := range others {
		go func() { // ends with ctx; the loop below receives all answers
			o := j.ask(ctx, m)
			if i >= listed && o.standing < unsure { // it must not change what a majority is
				o = opinion{}
			}
			answers <- o
		}()
	}
	var all []opinion
	for range others {
		o := <-answers
		if o.of == nil {
			continue
		}
		if all = append(all, o); o.standing >= unknown {
			cancel()
		}
	}
	return all
}

// ask asks another member about this one.
func (j *Joining) ask(ctx context.Context, m *member.Member) opinion {
	info, err := j.Peers.Info(ctx, uint64(m.ID), &peerpb.InfoRequest{})
	switch {
	case err != nil:
		return opinion{m, silent, "does not answer: " + err.Error()}
	case info.ClusterId != j.ClusterID:
		return opinion{m, foreign, fmt.Sprintf("belongs to cluster %v of %s", member.ID(info.ClusterId), urlsOf(fromWire(info.Members)))}
	case info.MemberId != uint64(m.ID): // perhaps this member itself
		return opinion{m, silent, fmt.Sprintf("is member %v, so the address is wrong", member.ID(info.MemberId))}
	}
	// The list may lack a member that was added just before. Only a confirmed list proves a removal.
	if why := j.tookPart(info.Members); why != "" && lists(info.Members, j.ID) {
		return opinion{m, known, why}
	}
	if info.Blank {
		return opinion{m, alike, "holds no data either"}
	}
	info, err = j.Peers.Info(ctx, uint64(m.ID), &peerpb.InfoRequest{Confirmed: true})
	if err != nil {
		return opinion{m, unsure, "has data, but no leader to confirm that this member is new: " + err.Error()}
	}
	if why := j.tookPart(info.Members); why != "" {
		return opinion{m, known, why}
	}
	return opinion{m, unknown, "confirms that this member is new"}
}

// tookPart returns the reason why this member is not new to a cluster with the given members, or ""
// if it is new.
func (j *Joining) tookPart(members []*rpcpb.Member) string {
	for _, m := range members {
		switch {
		case m.ID != j.ID:
		case m.Name == "":
			return ""
		default:
			return "has taken part in this cluster before"
		}
	}
	return "was removed from this cluster"
}

// fromWire converts the members in a message. It keeps only their peer URLs.
func fromWire(members []*rpcpb.Member) (out []*member.Member) {
	for _, m := range members {
		out = append(out, &member.Member{PeerURLs: m.PeerURLs})
	}
	return out
}

// urlsOf returns a list of the peer URLs of all members.
func urlsOf(members []*member.Member) string {
	var urls []string
	for _, m := range members {
		urls = append(urls, m.PeerURLs...)
	}
	slices.Sort(urls)
	return strings.Join(urls, ",")
}

// describe returns one sentence for each opinion.
func describe(opinions []opinion) (out []string) {
	for _, o := range opinions {
		out = append(out, fmt.Sprintf("%v at %s %s", o.of.ID, strings.Join(o.of.PeerURLs, ","), o.why))
	}
	return out
}

// lists reports whether the members include the one with this id.
func lists(members []*rpcpb.Member, id uint64) bool {
	return slices.ContainsFunc(members, func(m *rpcpb.Member) bool { return m.ID == id })
}
