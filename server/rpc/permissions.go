package rpc

import (
	"slices"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/auth"
)

// need is what a caller needs for a method while authentication is enabled.
type need uint8

const (
	// needRow is the need of a method that is not in the table. Nobody may call it.
	needRow need = iota
	// needNothing allows all callers. Their credentials are not looked at.
	needNothing
	// needEach allows all callers to open a stream. The credentials and permissions are checked for each
	// request on it, see handlers.watcher.
	needEach
	// needUser allows all users.
	needUser
	// needKeys allows users with permissions for the keys that the request uses. This package only
	// checks that the caller is a user. The keys are checked where they are read or written: by
	// package server, by package apply, and for watchers by the watch hub.
	needKeys
	// needSelf allows users to ask for themselves and their roles, and root to ask for all.
	needSelf
	// needRoot allows users with the role root.
	needRoot
	// needAlarm allows all users to list alarms, and root to change them.
	needAlarm
	// needBackup allows users with the role root or [auth.Backup].
	needBackup
)

// permission is the row of a method.
type permission struct {
	need need
	// read is set if this member answers the method from its own state, and the need is checked only
	// here. The need is then checked again before the answer is sent, because the answer may be newer
	// than a change of the caller's rights.
	read bool
	// late is set if the method changes the whole cluster, and the need is checked only here. This member
	// then first applies all changes of rights that were committed before the call.
	late bool
}

// permissions has a row for each method of all services.
var permissions = map[string]permission{
	services.KV_Range_FullMethodName:       {need: needKeys},
	services.KV_RangeStream_FullMethodName: {need: needKeys},
	services.KV_Put_FullMethodName:         {need: needKeys},
	services.KV_DeleteRange_FullMethodName: {need: needKeys},
	services.KV_Txn_FullMethodName:         {need: needKeys},
	services.KV_Compact_FullMethodName:     {need: needRoot},

	services.Watch_Watch_FullMethodName: {need: needEach},

	services.Lease_LeaseGrant_FullMethodName:      {need: needUser},
	services.Lease_LeaseRevoke_FullMethodName:     {need: needKeys}, // those of the lease
	services.Lease_LeaseKeepAlive_FullMethodName:  {need: needKeys},
	services.Lease_LeaseTimeToLive_FullMethodName: {need: needKeys},
	services.Lease_LeaseLeases_FullMethodName:     {need: needKeys},

	services.Cluster_MemberList_FullMethodName:    {need: needUser, read: true},
	services.Cluster_MemberAdd_FullMethodName:     {need: needRoot, late: true},
	services.Cluster_MemberRemove_FullMethodName:  {need: needRoot, late: true},
	services.Cluster_MemberUpdate_FullMethodName:  {need: needRoot, late: true},
	services.Cluster_MemberPromote_FullMethodName: {need: needRoot, late: true},

	services.Maintenance_Status_FullMethodName:     {need: needUser, read: true},
	services.Maintenance_Alarm_FullMethodName:      {need: needAlarm},
	services.Maintenance_Defragment_FullMethodName: {need: needRoot},
	services.Maintenance_Hash_FullMethodName:       {need: needRoot, read: true},
	services.Maintenance_HashKV_FullMethodName:     {need: needRoot, read: true},
	services.Maintenance_Snapshot_FullMethodName:   {need: needBackup, read: true},
	services.Maintenance_MoveLeader_FullMethodName: {need: needRoot, late: true},
	services.Maintenance_Downgrade_FullMethodName:  {need: needRoot, late: true},

	services.Auth_AuthStatus_FullMethodName:           {need: needNothing},
	services.Auth_Authenticate_FullMethodName:         {need: needNothing},
	services.Auth_AuthEnable_FullMethodName:           {need: needRoot},
	services.Auth_AuthDisable_FullMethodName:          {need: needRoot},
	services.Auth_UserAdd_FullMethodName:              {need: needRoot},
	services.Auth_UserGet_FullMethodName:              {need: needSelf, read: true},
	services.Auth_UserList_FullMethodName:             {need: needRoot, read: true},
	services.Auth_UserDelete_FullMethodName:           {need: needRoot},
	services.Auth_UserChangePassword_FullMethodName:   {need: needRoot},
	services.Auth_UserGrantRole_FullMethodName:        {need: needRoot},
	services.Auth_UserRevokeRole_FullMethodName:       {need: needRoot},
	services.Auth_RoleAdd_FullMethodName:              {need: needRoot},
	services.Auth_RoleGet_FullMethodName:              {need: needSelf, read: true},
	services.Auth_RoleList_FullMethodName:             {need: needRoot, read: true},
	services.Auth_RoleDelete_FullMethodName:           {need: needRoot},
	services.Auth_RoleGrantPermission_FullMethodName:  {need: needRoot},
	services.Auth_RoleRevokePermission_FullMethodName: {need: needRoot},

	services.Lock_Lock_FullMethodName:         {need: needKeys}, // those of the queue
	services.Lock_Unlock_FullMethodName:       {need: needKeys},
	services.Election_Campaign_FullMethodName: {need: needKeys},
	services.Election_Proclaim_FullMethodName: {need: needKeys},
	services.Election_Leader_FullMethodName:   {need: needKeys},
	services.Election_Observe_FullMethodName:  {need: needKeys},
	services.Election_Resign_FullMethodName:   {need: needKeys},
	services.Locks_Hold_FullMethodName:        {need: needKeys},
	services.Locks_List_FullMethodName:        {need: needKeys},
	services.Elections_Observe_FullMethodName: {need: needKeys},

	services.History_Times_FullMethodName:      {need: needUser, read: true},
	services.History_RevisionAt_FullMethodName: {need: needUser, read: true},

	services.Quotas_Set_FullMethodName:    {need: needRoot},
	services.Quotas_Delete_FullMethodName: {need: needRoot},
	services.Quotas_List_FullMethodName:   {need: needUser, read: true},

	services.Owners_Set_FullMethodName:  {need: needRoot},
	services.Owners_List_FullMethodName: {need: needUser, read: true},

	services.Credentials_Get_FullMethodName:    {need: needRoot, read: true},
	services.Credentials_Issue_FullMethodName:  {need: needRoot},
	services.Credentials_Revoke_FullMethodName: {need: needRoot},

	services.Diagnostics_Describe_FullMethodName: {need: needUser, read: true},
	services.Diagnostics_Activity_FullMethodName: {need: needRoot, read: true},

	services.Calls_Begin_FullMethodName: {need: needNothing},
	services.Calls_Batch_FullMethodName: {need: needNothing}, // each of its calls has the row of its method

	reflectionpb.ServerReflection_ServerReflectionInfo_FullMethodName: {need: needNothing},

	healthpb.Health_Check_FullMethodName: {need: needNothing},
	healthpb.Health_List_FullMethodName:  {need: needNothing},
	healthpb.Health_Watch_FullMethodName: {need: needNothing},
}

// check returns nil if the caller has what the method needs. req is the request, or nil for a stream.
func (n need) check(st *auth.State, c auth.Caller, req any) error {
	switch n {
	case needNothing, needEach:
		return nil
	case needUser, needKeys:
		return st.Known(c)
	case needRoot:
		return st.Admin(c)
	case needSelf:
		if ownName(st, c, req) {
			return st.Known(c)
		}
		return st.Admin(c)
	case needAlarm:
		if r, ok := req.(*rpcpb.AlarmRequest); ok && r.GetAction() == rpcpb.AlarmRequest_GET {
			return st.Known(c)
		}
		return st.Admin(c)
	case needBackup:
		if u := st.User(c.User); u != nil && slices.Contains(u.Roles, auth.Backup) {
			return st.Known(c)
		}
		return st.Admin(c)
	}
	return errs.ErrPermissionDenied
}

// ownName reports whether a request names its caller, or one of the caller's roles.
func ownName(st *auth.State, c auth.Caller, req any) bool {
	switch r := req.(type) {
	case *rpcpb.AuthUserGetRequest:
		return c.User != "" && r.GetName() == c.User
	case *rpcpb.AuthRoleGetRequest:
		u := st.User(c.User)
		return u != nil && slices.Contains(u.Roles, r.GetRole())
	}
	return false
}
