package account

// This file changes the password of a user, for the CLI and the console.
//
// As in etcd, members accept a new password for a user who was created without one, but no login with it.
// [ChangePassword] reports that case as an error.

import (
	"context"
	"errors"
	"fmt"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
)

// ErrUselessPassword is wrapped by the error for a user who was created without a password.
var ErrUselessPassword = errors.New("was created without a password, and cannot log in with one")

// byCertificate is GenerationResponse.Login for such a user.
const byCertificate = "certificate"

// loginOf returns GenerationResponse.Login for a user, or "" if the server does not report it.
func loginOf(ctx context.Context, c *client.Client, user string) string {
	r, _ := services.NewCredentialsClient(c.Conn()).Get(ctx, &coorddpb.GenerationRequest{User: user}) // the next call reports errors
	return r.GetLogin()
}

// MissingPassword reports whether the server says that a user was created without a password.
func MissingPassword(ctx context.Context, c *client.Client, user string) bool {
	return loginOf(ctx, c, user) == byCertificate
}

// ChangePassword sets the password of a user, and returns [ErrUselessPassword] if the user cannot log in with it.
// caller is the user with whose password the client has logged in, or "".
func ChangePassword(ctx context.Context, c *client.Client, caller, user, password string) (*rpcpb.AuthUserChangePasswordResponse, error) {
	useless := fmt.Errorf("user %q %w", user, ErrUselessPassword)
	login := loginOf(ctx, c, user)
	if login == byCertificate {
		return nil, useless
	}
	r, err := c.Users().SetPassword(ctx, user, password)
	if err != nil || login != "" || user == caller {
		return r, err
	}
	// With etcd, only a login shows the kind of user, and only while authentication is on.
	_, err = services.NewAuthClient(c.Conn()).Authenticate(ctx, &rpcpb.AuthenticateRequest{Name: user, Password: password})
	if errors.Is(grpcerr.FromStatus(err), errs.ErrNoPasswordUser) {
		return nil, useless
	}
	return r, nil
}
