package gateway

import (
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/pkg/spelling"
)

// revision returns the revision in the parameter revision, or that for the time in at or since. It is 0 without them.
func (k *keyRequest) revision() (int64, error) {
	name := "at"
	if k.on["watch"] {
		name = "since"
	}
	if !k.query.Has(name) {
		return k.number("revision")
	}
	t, err := spelling.PastTime(k.query.Get(name), time.Now().UTC())
	if err != nil {
		return 0, badRequest("parameter %s: %v", name, err)
	}
	resp, err := services.NewHistoryClient(k.g.cfg.Conn).RevisionAt(k.Context(), &coorddpb.RevisionAtRequest{Time: t.Format(time.RFC3339Nano)})
	if err != nil {
		return 0, err
	}
	if k.on["watch"] {
		return resp.GetRevision() + 1, nil
	}
	return resp.GetRevision(), nil
}

// revisionTimes has the times of some revisions. It is empty if the request does not ask for times.
type revisionTimes []*coorddpb.ChangeTime

// at returns the time of the revision with an index, or nil.
func (t revisionTimes) at(i int) *coorddpb.ChangeTime {
	if i < len(t) {
		return t[i]
	}
	return nil
}

// times returns the times of up to listLimit revisions.
func (k *keyRequest) times(revisions []int64) (revisionTimes, error) {
	if !k.on["times"] || len(revisions) == 0 {
		return nil, nil
	}
	resp, err := services.NewHistoryClient(k.g.cfg.Conn).Times(k.Context(), &coorddpb.TimesRequest{Revisions: revisions})
	return resp.GetTimes(), err
}
