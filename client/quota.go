package client

import (
	"context"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/protocol/errtext"
)

// Quota is the quota of a prefix, with its usage.
type Quota = coorddpb.Quota

// QuotaLimits are the limits for [Client.SetQuota]. A field that is 0 leaves its limit as it is.
type QuotaLimits struct {
	// Keys is the largest number of keys, or NoLimit.
	Keys int64
	// Bytes is the largest size of the keys with their history, or NoLimit.
	Bytes int64
}

// NoLimit removes one of the [QuotaLimits].
const NoLimit = -1

// SetQuota creates the quota of a prefix, or changes its limits. Puts that do not fit then fail with an error that wraps
// errs.ErrPrefixQuota. It needs the role root, and a client without a namespace.
func (c *Client) SetQuota(ctx context.Context, prefix string, limits QuotaLimits) (*Quota, error) {
	req, resp := &coorddpb.SetQuotaRequest{
		Prefix:   []byte(prefix),
		MaxKeys:  limits.Keys,
		MaxBytes: limits.Bytes,
	}, new(coorddpb.SetQuotaResponse)
	if err := c.invoke(ctx, call{method: services.Quotas_Set_FullMethodName}, req, resp); err != nil {
		return nil, ifNoService(err, errs.ErrQuotasUnsupported)
	}
	return resp.Quota, nil
}

// DeleteQuota removes the quota of a prefix, and reports whether there was one. The keys remain. It needs the role root.
func (c *Client) DeleteQuota(ctx context.Context, prefix string) (deleted bool, err error) {
	req, resp := &coorddpb.DeleteQuotaRequest{Prefix: []byte(prefix)}, new(coorddpb.DeleteQuotaResponse)
	if err := c.invoke(ctx, call{method: services.Quotas_Delete_FullMethodName}, req, resp); err != nil {
		return false, ifNoService(err, errs.ErrQuotasUnsupported)
	}
	return resp.Deleted, nil
}

// Quotas returns the quotas whose keys the user may read, in the order of their prefixes.
func (c *Client) Quotas(ctx context.Context) ([]*Quota, error) {
	resp := new(coorddpb.ListQuotasResponse)
	if err := c.invoke(ctx, call{method: services.Quotas_List_FullMethodName, idempotent: true}, new(coorddpb.ListQuotasRequest), resp); err != nil {
		return nil, ifNoService(err, errs.ErrQuotasUnsupported)
	}
	return resp.Quotas, nil
}

// ifNoService replaces the error of a server that lacks the service.
func ifNoService(err, replacement error) error {
	if errtext.UnknownService(err) {
		return replacement
	}
	return err
}
