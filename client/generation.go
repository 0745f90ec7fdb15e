package client

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/services"
)

// Generation returns the value that the certificates of "coordd credentials" must name to be valid for
// a user. It is empty if none was issued, or if all are revoked.
func (u Users) Generation(ctx context.Context, user string) (string, error) {
	return u.askGeneration(ctx, services.Credentials_Get_FullMethodName, &coorddpb.GenerationRequest{User: user})
}

// EnsureGeneration is like [Users.Generation], but first creates a generation if the user has none.
func (u Users) EnsureGeneration(ctx context.Context, user string) (string, error) {
	return u.askGeneration(ctx, services.Credentials_Issue_FullMethodName, &coorddpb.GenerationRequest{User: user})
}

// RevokeCredentials revokes all certificates that "coordd credentials" has issued for a user, and
// reports whether there were any. The user keeps its roles and its password.
func (u Users) RevokeCredentials(ctx context.Context, user string) (bool, error) {
	generation, err := u.Generation(ctx, user)
	if err != nil || generation == "" {
		return false, err
	}
	req := &coorddpb.RevokeGenerationRequest{User: user, Generation: generation}
	_, err = u.askGeneration(ctx, services.Credentials_Revoke_FullMethodName, req)
	return err == nil, err
}

// askGeneration sends a request that may run twice, or late.
func (u Users) askGeneration(ctx context.Context, method string, req proto.Message) (string, error) {
	resp, err := ask[coorddpb.GenerationResponse](ctx, u, method, true, req)
	return resp.GetGeneration(), ifNoService(err, errs.ErrCredentialsUnsupported)
}
