package ask

import (
	"context"
	"errors"
	"strings"

	"github.com/coordd/coordd/api/peerpb"
)

// ReplaceInfo returns a network like n, except that fetch answers the calls of Info. The URL that
// fetch gets has the host to connect to. The request is in its context, see [Request]. If n is
// nil, Found fails, and the other methods must not be called.
func ReplaceInfo(n Network, fetch func(ctx context.Context, url string) (*peerpb.InfoResponse, error)) Network {
	return replacedInfo{n, fetch}
}

type replacedInfo struct {
	Network
	fetch func(ctx context.Context, url string) (*peerpb.InfoResponse, error)
}

type requestKey struct{}

func (n replacedInfo) Info(ctx context.Context, to Address, r *peerpb.InfoRequest) (*peerpb.InfoResponse, error) {
	url := to.URL
	if scheme, _, _ := strings.Cut(url, "://"); to.Dial != "" {
		url = scheme + "://" + to.Dial
	}
	return n.fetch(context.WithValue(ctx, requestKey{}, r), url)
}

func (n replacedInfo) Found(ctx context.Context, to Address, r *peerpb.FoundRequest) (*peerpb.FoundResponse, error) {
	if n.Network == nil {
		return nil, errors.ErrUnsupported
	}
	return n.Network.Found(ctx, to, r)
}

// Request returns the request in the context that the function of [ReplaceInfo] gets. It returns
// nil for other contexts.
func Request(ctx context.Context) *peerpb.InfoRequest {
	r, _ := ctx.Value(requestKey{}).(*peerpb.InfoRequest)
	return r
}
