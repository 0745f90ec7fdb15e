package server

import (
	"context"
	"fmt"

	"github.com/coordd/coordd/api/errs"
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
	// Version is the version of coordd.
	Version = "0.1.0"
)

// Status returns the status of this member. It does not ask other members.
func (n *Node) Status() *rpcpb.StatusResponse {
	st := n.raft.Status()
	total, used := n.data.File().Size()
	downgrade := n.data.Members().Downgrade()
	resp := &rpcpb.StatusResponse{
		Header: n.Header(0), Version: n.cfg.Version, StorageVersion: StorageVersion,
		DbSize: total, DbSizeInUse: used, DbSizeQuota: n.cfg.QuotaBytes,
		Leader: st.Leader, RaftTerm: st.Term, RaftIndex: st.Commit, RaftAppliedIndex: n.data.AppliedIndex(),
		IsLearner:     n.IsLearner(),
		DowngradeInfo: &rpcpb.DowngradeInfo{Enabled: downgrade.Enabled, TargetVersion: downgrade.TargetVersion},
	}
	if st.Leader == 0 {
		resp.Errors = append(resp.Errors, errs.ErrNoLeader.Error())
	}
	for _, a := range n.data.Alarms().List() {
		text := fmt.Sprintf("memberID:%d alarm:%s", a.Member, a.Type)
		switch {
		case a.Since != 0:
			text += fmt.Sprintf(" (data differ because of log entries %d to %d)", a.Since+1, a.Until)
		case a.Until != 0:
			text += fmt.Sprintf(" (rows differ, found at log entry %d)", a.Until)
		}
		resp.Errors = append(resp.Errors, text)
	}
	if err := n.scrubber.Unrepaired(); err != nil {
		resp.Errors = append(resp.Errors, err.Error())
	}
	if file := n.snapshots.arriving.Load(); file != nil {
		resp.Errors = append(resp.Errors, file.String())
	}
	return resp
}

// Downgrade validates, enables or cancels a downgrade, see [membership.Versions.Downgrade].
func (n *Node) Downgrade(ctx context.Context, action rpcpb.DowngradeRequest_DowngradeAction, version string) (string, error) {
	return n.versions.Downgrade(ctx, action, version)
}

// ClusterVersion returns the cluster version, or "" if none was set yet.
func (n *Node) ClusterVersion() string { return n.data.Members().Version() }

// Alarmed reports whether the cluster has an alarm of the type, or whether the data of this member have
// diverged, as far as this member has applied the log.
func (n *Node) Alarmed(typ rpcpb.AlarmType) bool {
	return n.data.Alarms().Active(typ) || typ == rpcpb.AlarmType_CORRUPT && n.data.Trusted() != nil
}

// Alarm lists, raises or clears alarms.
func (n *Node) Alarm(ctx context.Context, r *rpcpb.AlarmRequest) (*rpcpb.AlarmResponse, error) {
	resp, err := n.propose(ctx, &requestpb.InternalRaftRequest{Alarm: r})
	if err != nil {
		return nil, err
	}
	return resp.(*rpcpb.AlarmResponse), nil
}
