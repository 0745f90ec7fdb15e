package server

import (
	"context"
	"fmt"
	"slices"

	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
)

// Versions that clients see. Clients parse them as three numbers and derive features from them. So
// they name the etcd release whose API is served, and coordd's own version is a separate value.
const (
	// APIVersion is the etcd release whose API this server serves.
	APIVersion = "3.7.3"
	// StorageVersion is the etcd release whose format the data file has.
	StorageVersion = "3.7.0"
	// Version is the version of coordd. It changes with each release.
	Version = "0.10.0"
)

// Status returns the status of this member. It does not ask other members.
func (n *Node) Status() *rpcpb.StatusResponse {
	st := n.raft.Status()
	total, used := n.data.File().Size()
	downgrade := n.data.Members().Downgrade()
	resp := &rpcpb.StatusResponse{
		Header:           n.Header(0),
		Version:          n.cfg.Version,
		StorageVersion:   StorageVersion,
		DbSize:           total,
		DbSizeInUse:      used,
		DbSizeQuota:      n.cfg.QuotaBytes,
		Leader:           n.Leader(),
		RaftTerm:         st.Term,
		RaftIndex:        st.Commit,
		RaftAppliedIndex: n.data.AppliedIndex(),
		IsLearner:        n.IsLearner(),
		IsReplica:        n.IsReplica(),
		DowngradeInfo:    &rpcpb.DowngradeInfo{Enabled: downgrade.Enabled, TargetVersion: downgrade.TargetVersion},
	}
	resp.Errors = n.Health().Errors(n.id)
	for _, a := range n.data.Alarms().List() {
		text := fmt.Sprintf("memberID:%d alarm:%s", a.Member, a.Type)
		switch {
		case a.Since != 0 && a.Since != a.Until:
			text += fmt.Sprintf(" (data differ because of log entries %d to %d)", a.Since+1, a.Until)
		case a.Until != 0:
			text += fmt.Sprintf(" (rows differ, found at log entry %d)", a.Until)
		}
		resp.Errors = append(resp.Errors, text)
	}
	if need := n.space.Reserve.Shortage(); need != "" {
		resp.Errors = append(resp.Errors, need)
	}
	if file := n.snapshots.arriving.Load(); file != nil {
		resp.Errors = append(resp.Errors, file.String())
	}
	return resp
}

// Downgrade validates, enables or cancels a downgrade, see [membership.Versions.Downgrade].
func (n *Node) Downgrade(
	ctx context.Context,
	action rpcpb.DowngradeRequest_DowngradeAction,
	version string,
) (string, error) {
	return n.versions.Downgrade(ctx, action, version)
}

// ClusterVersion returns the cluster version, or "" if none was set yet.
func (n *Node) ClusterVersion() string { return n.data.Members().Version() }

// Alarmed reports whether the cluster has an alarm of the type, as far as this member has applied the log,
// or whether this member has one of its own.
func (n *Node) Alarmed(typ rpcpb.AlarmType) bool {
	return n.data.Alarms().Active(typ) || n.Health().Alarmed(typ)
}

// Alarm lists, raises or clears alarms. The list includes those that only this member knows. They end with their
// cause, so a request to raise or clear SPLIT changes nothing.
func (n *Node) Alarm(ctx context.Context, r *rpcpb.AlarmRequest) (*rpcpb.AlarmResponse, error) {
	resp := &rpcpb.AlarmResponse{Header: n.Header(0)}
	if r.GetAlarm() != rpcpb.AlarmType_SPLIT {
		var err error
		req := &requestpb.InternalRaftRequest{Alarm: r}
		if resp, err = response[*rpcpb.AlarmResponse](n.propose(ctx, req)); err != nil {
			return nil, err
		}
	}
	if r.GetAction() != rpcpb.AlarmRequest_GET {
		return resp, nil
	}
	for _, typ := range n.Health().Alarms() {
		listed := func(a *rpcpb.AlarmMember) bool { return a.MemberID == n.id && a.Alarm == typ }
		if (r.GetAlarm() == rpcpb.AlarmType_NONE || r.GetAlarm() == typ) && !slices.ContainsFunc(resp.Alarms, listed) {
			resp.Alarms = append(resp.Alarms, &rpcpb.AlarmMember{MemberID: n.id, Alarm: typ})
		}
	}
	return resp, nil
}
