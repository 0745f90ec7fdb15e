package ctl

// This file is about users who were created without a password. As in etcd, members accept a new password for them,
// but no login with it.

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/internal/cliargs"
	"github.com/coordd/coordd/cmd/coordd/internal/exit"
	"github.com/coordd/coordd/cmd/coordd/internal/terminal"
)

const byCertificate = "certificate"

// loginOf returns GenerationResponse.Login for a user, or "" if the server does not report it.
func loginOf(ctx context.Context, c *client.Client, user string) string {
	r, _ := services.NewCredentialsClient(c.Conn()).Get(ctx, &coorddpb.GenerationRequest{User: user}) // the next call reports errors
	return r.GetLogin()
}

// setPassword changes a password, and returns an error if that has no effect. Under the name etcdctl, it only warns.
func (s *settings) setPassword(ctx context.Context, cmd *cobra.Command, c *client.Client, user, password string) (*rpcpb.AuthUserChangePasswordResponse, error) {
	useless := exit.Advise(fmt.Errorf("user %q was created without a password, and cannot log in with one", user),
		"create a second user with `user add NAME`, and give it the roles from `user get` with `user grant-role`")
	login, native := loginOf(ctx, c, user), !cliargs.IsEtcdctl(cmd)
	if login == byCertificate && native {
		return nil, useless
	}
	r, err := c.Users().SetPassword(ctx, user, password)
	if err == nil && login == "" && user != s.user { // only a login shows it, and only while authentication is on
		_, err := services.NewAuthClient(c.Conn()).Authenticate(ctx, &rpcpb.AuthenticateRequest{Name: user, Password: password})
		if errors.Is(grpcerr.FromStatus(err), errs.ErrNoPasswordUser) {
			login = byCertificate
		}
	}
	if err != nil || login != byCertificate {
		return r, err
	} else if native {
		return nil, useless
	}
	terminal.Warn(cmd, useless.Error()+": "+useless.Step+".")
	return r, nil
}
