package ctl

import (
	"context"
	"slices"
	"sync"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/doctor"
)

// addHashes asks the voters for the hashes of their keys, if doctor needs them. It omits the voters that fail.
func (s *settings) addHashes(ctx context.Context, answers []doctor.Answer) {
	i := slices.IndexFunc(answers, func(a doctor.Answer) bool { return doctor.NeedsHashes(a.Description) })
	if i < 0 {
		return
	}
	ctx, cancel := s.callContext(ctx)
	defer cancel()
	members := answers[i].Description.Members
	hashes := make([]*rpcpb.HashKVResponse, len(members))
	var asking sync.WaitGroup
	for n, m := range members {
		if m.Report == nil || m.Member.GetIsLearner() || len(m.Member.GetClientURLs()) == 0 {
			continue
		}
		c, err := s.connect(m.Member.ClientURLs[0])
		if err != nil {
			continue
		}
		defer c.Close() // always returns nil
		asking.Go(func() { hashes[n], _ = c.HashKV(ctx, c.Endpoints()[0], 0) })
	}
	asking.Wait()
	answers[i].Hashes = map[uint64]*rpcpb.HashKVResponse{}
	for n, h := range hashes {
		// The URL may lead to another member, as that of a load balancer does.
		if id := members[n].Member.GetID(); h.GetHeader().GetMemberId() == id {
			answers[i].Hashes[id] = h
		}
	}
}
