package ctl

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/admin/account"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/cli"
)

// setPassword changes a password, and returns an error if that has no effect. Under the name etcdctl, it only warns.
func (s *settings) setPassword(ctx context.Context, cmd *cobra.Command, c *client.Client, user, text string) (*rpcpb.AuthUserChangePasswordResponse, error) {
	r, err := account.ChangePassword(ctx, c, s.user, user, text)
	if !errors.Is(err, account.ErrUselessPassword) {
		return r, err
	}
	useless := cli.Advise(err, "create a second user with `user add NAME`, and give it the roles from `user get` with `user grant-role`")
	if !cli.IsEtcdctl(cmd) {
		return nil, useless
	}
	cli.Warn(cmd, useless.Error()+": "+useless.Step+".")
	return c.Users().SetPassword(ctx, user, text)
}
