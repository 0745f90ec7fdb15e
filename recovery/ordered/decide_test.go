package ordered

import (
	"errors"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/cluster/ask"
	"github.com/coordd/coordd/recovery/order"
	"github.com/coordd/coordd/recovery/rebuild"
)

// The origins in these tests.
const (
	old = 1 + iota
	result
	grandchild
	stranger
)

var theOrder = &order.Order{On: "m1", Clusters: []uint64{old}, Seen: 50}

func running(info *peerpb.InfoResponse) answer {
	info.ClusterId = 7
	return answer{"peer", false, ask.Finding{Presence: ask.Running, Cause: ask.Answers, Info: info}}
}

func waiting(info *peerpb.InfoResponse) answer {
	return answer{"peer", false, ask.Finding{Presence: ask.Ordered, Cause: ask.WithOrder, Info: info}}
}

func TestDecide(t *testing.T) {
	urls := []string{"http://here"}
	survivor := rebuild.Occupant{Name: "m1", Origin: old, PeerURLs: urls}
	wiped := rebuild.Occupant{Name: "m1", Vacant: true, PeerURLs: urls}
	staged := rebuild.Occupant{Name: "m2", Vacant: true, Staged: true, PeerURLs: urls}
	follower := rebuild.Occupant{Name: "m2", Origin: old, PeerURLs: urls}

	down := answer{"peer", false, ask.Finding{Presence: ask.Down, Cause: ask.NoListener}}
	hangs := answer{"peer", false, ask.Finding{Presence: ask.Unclear, Cause: ask.NoAnswer, Err: errors.New("timeout")}}
	obeys := waiting(&peerpb.InfoResponse{Order: theOrder.String()})
	damaged := func(origin uint64) answer {
		return answer{"peer", false, ask.Finding{Presence: ask.Damaged, Cause: ask.WithWAL, Info: &peerpb.InfoResponse{Origin: origin}}}
	}
	named := func(url string) answer {
		members := []*rpcpb.Member{{Name: "m1"}}
		return waiting(&peerpb.InfoResponse{Order: theOrder.String(), Members: members, PeerUrls: []string{url}})
	}
	inviting := &peerpb.Predecessor{Origin: old, Rebuild: &coorddpb.Rebuild{
		ExpectedVoters: 3,
		Voters:         []*coorddpb.FormerVoter{{PeerUrls: urls}},
	}}
	unfinished := running(&peerpb.InfoResponse{Origin: result, Leader: 1, Predecessor: inviting})
	starting := running(&peerpb.InfoResponse{Predecessor: inviting})
	descendant := running(&peerpb.InfoResponse{Origin: grandchild, Leader: 1, Revision: 51})
	added := running(&peerpb.InfoResponse{Origin: result, Leader: 1, Revision: 51, Members: []*rpcpb.Member{{PeerURLs: urls}}})
	foreign := running(&peerpb.InfoResponse{Origin: stranger, Leader: 1, Revision: 50})
	copyAt := func(at []string) answer {
		p := &peerpb.Predecessor{Members: []*rpcpb.Member{{PeerURLs: at}}, CopyOf: &peerpb.CopySource{Origin: old}}
		return running(&peerpb.InfoResponse{Origin: stranger, Leader: 1, Revision: 51, Predecessor: p})
	}

	backups := func(kind rebuild.Kind, origin uint64, revision int64) []rebuild.Backup {
		return []rebuild.Backup{
			{Kind: kind, Path: "old", Origin: old, Revision: 90},
			{Kind: kind, Path: "other", Origin: origin, Revision: revision},
		}
	}
	prepared := rebuild.Occupant{Name: "m2", Origin: result, Prepared: true, PeerURLs: urls}
	reused := descendant
	reused.inDataOnly = true
	unreadable := answer{Finding: ask.Finding{Presence: ask.Damaged, Cause: ask.WithoutWAL}}
	doubts := waiting(&peerpb.InfoResponse{Order: theOrder.String(), OrderDoubt: "not mounted"})
	before := backups(rebuild.Archive, stranger, 50)
	archived, saved := backups(rebuild.Archive, grandchild, 51), backups(rebuild.Snapshot, result, 51)
	some := func(all ...answer) []answer { return all }

	for name, c := range map[string]struct {
		facts
		want   action
		reason string
	}{
		"lost quorum":           {facts{own: survivor, answers: some(down, obeys)}, doRebuild, ""},
		"unreadable archive":    {facts{own: survivor, unreadable: errors.New("no")}, doRebuild, ""},
		"damaged old member":    {facts{own: survivor, answers: some(damaged(old))}, doRebuild, ""},
		"not the rebuilder":     {facts{own: follower, answers: some(obeys)}, doWait, "m1 must rebuild"},
		"old member runs":       {facts{own: survivor, answers: some(running(&peerpb.InfoResponse{Origin: old}))}, doWait, "still runs"},
		"member hangs":          {facts{own: survivor, answers: some(hangs)}, doWait, "timeout"},
		"another order":         {facts{own: survivor, answers: some(waiting(&peerpb.InfoResponse{Order: "x"}))}, doWait, "another order"},
		"namesake":              {facts{own: survivor, answers: some(named("http://there"))}, doWait, "same name"},
		"itself, through DNS":   {facts{own: survivor, answers: some(named(urls[0]))}, doRebuild, ""},
		"result serves":         {facts{own: follower, answers: some(down, unfinished)}, doRejoin, ""},
		"result starts":         {facts{own: follower, answers: some(starting)}, doWait, "no leader yet"},
		"old image, successor":  {facts{own: survivor, answers: some(descendant)}, doRejoin, ""},
		"copy elsewhere":        {facts{own: survivor, answers: some(copyAt(nil))}, doRebuild, ""},
		"copy in this place":    {facts{own: survivor, answers: some(copyAt(urls))}, doRejoin, ""},
		"old image, snapshot":   {facts{own: survivor, backups: saved}, doWait, "spent"},
		"old image, restores":   {facts{own: survivor, backups: archived, restores: true}, doWait, "spent"},
		"reused address":        {facts{own: survivor, answers: some(reused)}, doRebuild, ""},
		"prepared":              {facts{own: prepared, answers: some(unfinished)}, doStart, ""},
		"prepared, result lost": {facts{own: prepared, answers: some(obeys)}, doWait, "spent"},
		"prepared, replaced":    {facts{own: prepared, answers: some(descendant)}, doRejoin, ""},
		"wiped, unknown files":  {facts{own: wiped, backups: before, answers: some(unreadable)}, doWait, "damaged files"},
		"wiped, doubt":          {facts{own: wiped, backups: before, answers: some(doubts)}, doWait, "not mounted"},
		"survivor, doubt":       {facts{own: survivor, answers: some(doubts, unreadable)}, doRebuild, ""},
		"lost disks":            {facts{own: wiped, backups: before, answers: some(obeys, obeys)}, doRebuild, ""},
		"wiped, silence":        {facts{own: wiped, backups: before, answers: some(obeys, down)}, doWait, "nothing runs at"},
		"wiped, no DNS":         {facts{own: wiped, backups: before, unresolved: true}, doWait, "DNS"},
		"wiped, unreadable":     {facts{own: wiped, backups: before, unreadable: errors.New("denied")}, doWait, "denied"},
		"wiped, no backup":      {facts{own: wiped, answers: some(obeys)}, doWait, "no backup"},
		"wiped, invited":        {facts{own: wiped, answers: some(unfinished)}, doRejoin, ""},
		"wiped, descendant":     {facts{own: wiped, backups: before, answers: some(descendant), joins: true}, doStart, ""},
		"wiped, added":          {facts{own: wiped, answers: some(added)}, doStart, ""},
		"wiped, no place":       {facts{own: wiped, answers: some(descendant)}, doRejoin, ""},
		"wiped, staged":         {facts{own: staged, answers: some(added), joins: true}, doRejoin, ""},
		"staged, restores":      {facts{own: staged, backups: archived, restores: true}, doWait, "spent"},
		"wiped, unlisted":       {facts{own: wiped, answers: some(descendant), joins: true, unlisted: "peer"}, doWait, "spent"},
		"wiped, foreign order":  {facts{own: wiped, answers: some(foreign)}, doStart, ""},
		"wiped, empty start":    {facts{own: wiped, backups: before, answers: some(foreign)}, doWait, "begun empty"},
		"wiped, damaged result": {facts{own: wiped, backups: before, answers: some(damaged(result))}, doWait, "spent"},
		"wiped, archive":        {facts{own: wiped, backups: archived}, doWait, "spent"},
		"wiped, restores":       {facts{own: wiped, backups: archived, restores: true}, doStart, ""},
		"wiped, snapshot":       {facts{own: wiped, backups: saved, restores: true}, doWait, "spent"},
		"wiped, snapshot elsewhere": {
			facts{own: wiped, backups: before, answers: some(waiting(&peerpb.InfoResponse{Order: theOrder.String(), OrderSpentBy: "x"}))},
			doWait, "spent",
		},
	} {
		c.order = theOrder
		if got := c.decide(); got.action != c.want || !strings.Contains(got.reason, c.reason) {
			t.Errorf("%s: got %+v, want %s with %q", name, got, c.want, c.reason)
		}
	}
}

// The revision in the order may be that of a cluster that has begun empty. All members can read the archive themselves.
func TestNamedSnapshots(t *testing.T) {
	f := facts{order: theOrder, backups: []rebuild.Backup{
		{Kind: rebuild.Snapshot, Path: "/backups/m2.db", Origin: old, Revision: theOrder.Seen - 1, Index: 70},
		{Kind: rebuild.Archive, Origin: old, Revision: theOrder.Seen + 1, Index: 80},
		{Kind: rebuild.Snapshot, Origin: old + 1000, Revision: theOrder.Seen + 1, Index: 90},
	}}
	if got := f.namedSnapshots(); len(got) != 1 || got[0].Position.Index != 70 || got[0].Path != "m2.db" {
		t.Errorf("got %v", got)
	}
}
