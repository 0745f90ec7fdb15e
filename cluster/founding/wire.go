package founding

import (
	"errors"
	"strings"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/cluster/restored"
	"github.com/coordd/coordd/member"
)

// MaxMembers is the maximum number of members that found a cluster.
const MaxMembers = 100

var errMalformed = errors.New("founding: malformed message: do all members run the same release?")

func (m candidate) toWire() *peerpb.FoundingMember {
	return &peerpb.FoundingMember{Id: uint64(m.ID), Turn: m.Turn, PeerUrls: m.PeerURLs}
}

func candidateFrom(m *peerpb.FoundingMember) (candidate, error) {
	if m.GetId() == 0 || len(m.GetPeerUrls()) == 0 {
		return candidate{}, errMalformed
	}
	return candidate{ID: member.ID(m.Id), Turn: m.Turn, PeerURLs: m.PeerUrls}, nil
}

func (q question) toWire() *peerpb.FoundRequest {
	r := &peerpb.FoundRequest{
		Step:    peerpb.FoundRequest_Step(q.Step),
		Ballot:  q.Ballot,
		Verdict: peerpb.FoundRequest_Verdict(q.Verdict),
	}
	if q.Record != nil {
		r.Record = &peerpb.FoundingRecord{ClusterId: uint64(q.Record.Cluster), Seed: q.Record.Seed}
		for _, m := range q.Record.Members {
			r.Record.Members = append(r.Record.Members, m.toWire())
		}
	}
	return r
}

// questionFrom checks that the members of a record are sorted and have URLs, and that the step and the
// verdict are known.
func questionFrom(r *peerpb.FoundRequest) (question, error) {
	q := question{Step: step(r.Step), Ballot: r.Ballot, Verdict: verdict(r.Verdict)}
	if q.Step < stepLook ||
		q.Step > stepCast ||
		q.Verdict < voteNone ||
		q.Verdict > voteVoid ||
		q.Step == stepCast && q.Verdict == voteNone {
		return q, errMalformed
	}
	if r.Record == nil {
		return q, nil
	}
	q.Record = &record{Cluster: member.ID(r.Record.ClusterId), Seed: r.Record.Seed}
	if q.Record.Cluster == 0 || len(r.Record.Members) > MaxMembers {
		return q, errMalformed
	}
	last := member.ID(0)
	for _, x := range r.Record.Members {
		m, err := candidateFrom(x)
		if err != nil || m.ID <= last {
			return q, errMalformed
		}
		last = m.ID
		q.Record.Members = append(q.Record.Members, m)
	}
	return q, nil
}

func (a answer) toWire() *peerpb.FoundResponse {
	return &peerpb.FoundResponse{
		Member:       a.Member.toWire(),
		Expect:       uint64(a.Expect),
		Busy:         a.Busy,
		Seeded:       a.Seeded,
		ClusterId:    uint64(a.Cluster),
		LeaderUrls:   a.Leader,
		Void:         a.Void,
		Holds:        a.Holds,
		Reason:       strings.ToValidUTF8(a.Reason, "?"),
		Promised:     a.Promised,
		Voted:        a.Voted,
		Vote:         peerpb.FoundRequest_Verdict(a.Vote),
		ClusterLevel: uint32(a.Level),
		Seed:         a.Seed.toWire(),
		ServedUrls:   a.Served,
	}
}

func answerFrom(r *peerpb.FoundResponse) (answer, error) {
	m, err := candidateFrom(r.Member)
	return answer{
		Member:   m,
		Expect:   int(r.Expect),
		Busy:     r.Busy,
		Seeded:   r.Seeded,
		Cluster:  member.ID(r.ClusterId),
		Leader:   r.LeaderUrls,
		Void:     r.Void,
		Holds:    r.Holds,
		Reason:   r.Reason,
		Promised: r.Promised,
		Voted:    r.Voted,
		Vote:     verdict(r.Vote),
		Level:    member.Level(r.ClusterLevel),
		Seed:     seedFrom(r.Seed),
		Served:   r.ServedUrls,
	}, err
}

func (s *seed) toWire() *peerpb.FoundingSeed {
	if s == nil {
		return nil
	}
	// Without the rules, a founder of release 0.9.0 would propose to keep the sessions.
	return &peerpb.FoundingSeed{Name: s.name, Doubt: strings.ToValidUTF8(s.doubt, "?"), SessionRules: restored.SessionRules}
}

func seedFrom(s *peerpb.FoundingSeed) *seed {
	if s == nil {
		return nil
	}
	return &seed{s.Name, s.Doubt}
}
