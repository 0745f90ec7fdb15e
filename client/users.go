package client

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/api/authpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
)

// Users manages users, roles and permissions, and switches authentication on and off. All methods but
// Status, and User and Role for what belongs to the caller, need a user with the role root once
// authentication is enabled.
//
// Writes are sent at most once; see ErrUnknownOutcome.
type Users struct{ c *Client }

// Users returns the part of the client that manages users.
func (c *Client) Users() Users { return Users{c} }

// ask sends a request about users. It repeats reads only.
func ask[R any](ctx context.Context, u Users, method string, read bool, req proto.Message) (*R, error) {
	return unary[R](ctx, u.c, call{method: method, idempotent: read}, req)
}

// Enable switches authentication on. The user root must exist and have the role root.
func (u Users) Enable(ctx context.Context) (*rpcpb.AuthEnableResponse, error) {
	return ask[rpcpb.AuthEnableResponse](ctx, u, services.Auth_AuthEnable_FullMethodName, false, new(rpcpb.AuthEnableRequest))
}

// Disable switches authentication off, so that everybody may do everything.
func (u Users) Disable(ctx context.Context) (*rpcpb.AuthDisableResponse, error) {
	return ask[rpcpb.AuthDisableResponse](ctx, u, services.Auth_AuthDisable_FullMethodName, false, new(rpcpb.AuthDisableRequest))
}

// Status reports whether authentication is enabled.
func (u Users) Status(ctx context.Context) (*rpcpb.AuthStatusResponse, error) {
	return ask[rpcpb.AuthStatusResponse](ctx, u, services.Auth_AuthStatus_FullMethodName, true, new(rpcpb.AuthStatusRequest))
}

// Add creates a user with a password.
func (u Users) Add(ctx context.Context, name, password string) (*rpcpb.AuthUserAddResponse, error) {
	return u.add(ctx, &rpcpb.AuthUserAddRequest{Name: name, Password: password})
}

// AddWithoutPassword creates a user that can only be identified by the common name of a client
// certificate.
func (u Users) AddWithoutPassword(ctx context.Context, name string) (*rpcpb.AuthUserAddResponse, error) {
	return u.add(ctx, &rpcpb.AuthUserAddRequest{Name: name, Options: &authpb.UserAddOptions{NoPassword: true}})
}

func (u Users) add(ctx context.Context, req *rpcpb.AuthUserAddRequest) (*rpcpb.AuthUserAddResponse, error) {
	return ask[rpcpb.AuthUserAddResponse](ctx, u, services.Auth_UserAdd_FullMethodName, false, req)
}

// Get returns the roles of a user.
func (u Users) Get(ctx context.Context, name string) (*rpcpb.AuthUserGetResponse, error) {
	return ask[rpcpb.AuthUserGetResponse](ctx, u, services.Auth_UserGet_FullMethodName, true, &rpcpb.AuthUserGetRequest{Name: name})
}

// List returns the names of all users.
func (u Users) List(ctx context.Context) (*rpcpb.AuthUserListResponse, error) {
	return ask[rpcpb.AuthUserListResponse](ctx, u, services.Auth_UserList_FullMethodName, true, new(rpcpb.AuthUserListRequest))
}

// Delete deletes a user.
func (u Users) Delete(ctx context.Context, name string) (*rpcpb.AuthUserDeleteResponse, error) {
	return ask[rpcpb.AuthUserDeleteResponse](ctx, u, services.Auth_UserDelete_FullMethodName, false, &rpcpb.AuthUserDeleteRequest{Name: name})
}

// SetPassword changes the password of a user. Its tokens end.
func (u Users) SetPassword(ctx context.Context, name, password string) (*rpcpb.AuthUserChangePasswordResponse, error) {
	return ask[rpcpb.AuthUserChangePasswordResponse](ctx, u, services.Auth_UserChangePassword_FullMethodName, false,
		&rpcpb.AuthUserChangePasswordRequest{Name: name, Password: password})
}

// GrantRole gives a role to a user.
func (u Users) GrantRole(ctx context.Context, user, role string) (*rpcpb.AuthUserGrantRoleResponse, error) {
	return ask[rpcpb.AuthUserGrantRoleResponse](ctx, u, services.Auth_UserGrantRole_FullMethodName, false,
		&rpcpb.AuthUserGrantRoleRequest{User: user, Role: role})
}

// RevokeRole takes a role from a user.
func (u Users) RevokeRole(ctx context.Context, user, role string) (*rpcpb.AuthUserRevokeRoleResponse, error) {
	return ask[rpcpb.AuthUserRevokeRoleResponse](ctx, u, services.Auth_UserRevokeRole_FullMethodName, false,
		&rpcpb.AuthUserRevokeRoleRequest{Name: user, Role: role})
}

// AddRole creates a role without permissions.
func (u Users) AddRole(ctx context.Context, role string) (*rpcpb.AuthRoleAddResponse, error) {
	return ask[rpcpb.AuthRoleAddResponse](ctx, u, services.Auth_RoleAdd_FullMethodName, false, &rpcpb.AuthRoleAddRequest{Name: role})
}

// Role returns the permissions of a role.
func (u Users) Role(ctx context.Context, role string) (*rpcpb.AuthRoleGetResponse, error) {
	return ask[rpcpb.AuthRoleGetResponse](ctx, u, services.Auth_RoleGet_FullMethodName, true, &rpcpb.AuthRoleGetRequest{Role: role})
}

// Roles returns the names of all roles.
func (u Users) Roles(ctx context.Context) (*rpcpb.AuthRoleListResponse, error) {
	return ask[rpcpb.AuthRoleListResponse](ctx, u, services.Auth_RoleList_FullMethodName, true, new(rpcpb.AuthRoleListRequest))
}

// DeleteRole deletes a role, and takes it from all users.
func (u Users) DeleteRole(ctx context.Context, role string) (*rpcpb.AuthRoleDeleteResponse, error) {
	return ask[rpcpb.AuthRoleDeleteResponse](ctx, u, services.Auth_RoleDelete_FullMethodName, false, &rpcpb.AuthRoleDeleteRequest{Role: role})
}

// PermissionType is the kind of access that a permission allows.
type PermissionType = authpb.Permission_Type

// Kinds of access.
const (
	PermitRead      = authpb.Permission_READ
	PermitWrite     = authpb.Permission_WRITE
	PermitReadWrite = authpb.Permission_READWRITE
)

// Grant lets a role access a key. [WithPrefix], [WithFromKey] and [WithRange] select more keys. It
// replaces the permission of the role for exactly the same keys.
func (u Users) Grant(ctx context.Context, role string, t PermissionType, key string, opts ...KeysOption) (*rpcpb.AuthRoleGrantPermissionResponse, error) {
	from, end := keysOf(key, opts)
	return ask[rpcpb.AuthRoleGrantPermissionResponse](ctx, u, services.Auth_RoleGrantPermission_FullMethodName, false,
		&rpcpb.AuthRoleGrantPermissionRequest{
			Name: role,
			Perm: &authpb.Permission{PermType: t, Key: from, RangeEnd: end},
		})
}

// Revoke deletes the permission of a role that was granted for exactly these keys.
func (u Users) Revoke(ctx context.Context, role, key string, opts ...KeysOption) (*rpcpb.AuthRoleRevokePermissionResponse, error) {
	from, end := keysOf(key, opts)
	return ask[rpcpb.AuthRoleRevokePermissionResponse](ctx, u, services.Auth_RoleRevokePermission_FullMethodName, false,
		&rpcpb.AuthRoleRevokePermissionRequest{Role: role, Key: from, RangeEnd: end})
}

func keysOf(key string, opts []KeysOption) (from, end []byte) {
	from = []byte(key)
	for _, o := range opts {
		from, end = o.span(from)
	}
	return from, end
}
