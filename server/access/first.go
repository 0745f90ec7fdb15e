package access

import (
	"context"
	"errors"

	"github.com/coordd/coordd/api/authpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/auth"
)

// EnableFirst turns authentication on in a new cluster, with a user root that has no password. It does
// nothing if somebody has changed the users. Several members may call it at once, and again after an error.
func (a *Access) EnableFirst(ctx context.Context) error {
	for _, r := range []*requestpb.InternalRaftRequest{
		{AuthUserAdd: &rpcpb.AuthUserAddRequest{Name: auth.Root, Options: &authpb.UserAddOptions{NoPassword: true}}},
		{AuthUserGrantRole: &rpcpb.AuthUserGrantRoleRequest{User: auth.Root, Role: auth.Root}},
		{AuthEnable: &rpcpb.AuthEnableRequest{}},
	} {
		if st := a.o.Member.Users(); st.Enabled || !st.Untouched() {
			break
		}
		if _, err := a.o.Member.Propose(auth.AsMember(ctx), r); err != nil && !errors.Is(err, errs.ErrUserAlreadyExist) {
			return err
		}
	}
	return nil
}
