package proxy

import (
	"cmp"
	"context"
	"encoding/json"
	"os"
	"strings"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/pkg/clock"
)

// registration is the value of a key with the address of a proxy, in the format of etcd's resolvers for gRPC.
type registration struct {
	Op       int
	Addr     string
	Metadata metadataOf
}

// metadataOf is what a proxy tells about itself.
type metadataOf struct {
	Name string `json:"name"`
}

// registerRetry is the time between two attempts to register.
const registerRetry = time.Second

// register keeps the key of this proxy until ctx ends. Its lease lives as long as the proxy.
func (p *Proxy) register(ctx context.Context) {
	value, err := json.Marshal(registration{
		Addr:     p.cfg.AdvertiseURL,
		Metadata: metadataOf{hostname(p.cfg.AdvertiseURL)},
	})
	if err != nil {
		panic(err) // strings can always be encoded
	}
	for {
		err := p.holdKey(ctx, p.cfg.ResolverPrefix+"/"+p.cfg.AdvertiseURL, string(value))
		if ctx.Err() != nil {
			return
		}
		p.cfg.Logger.Warn("this proxy is not in the list of proxies; trying again", zap.Error(err))
		_ = clock.Sleep(ctx, registerRetry) // the next attempt returns when ctx has ended
	}
}

// holdKey writes a key with a lease, and keeps it until ctx or the lease ends.
func (p *Proxy) holdKey(ctx context.Context, key, value string) error {
	lease, err := p.keys.Grant(ctx, p.cfg.ResolverTTL)
	if err != nil {
		return err
	}
	id := client.LeaseID(lease.ID)
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), registerRetry)
		defer cancel()
		_, _ = p.keys.Revoke(ctx, id) // otherwise the lease expires
	}()
	if _, err := p.keys.Put(ctx, key, value, client.WithLease(id)); err != nil {
		return err
	}
	k := p.keys.KeepAlive(ctx, id)
	defer k.Close()
	<-k.Done()
	return k.Err()
}

// proxies returns the registered proxies as a list of members.
func (p *Proxy) proxies(ctx context.Context) (*rpcpb.MemberListResponse, error) {
	found, err := p.keys.Get(ctx, p.cfg.ResolverPrefix+"/", client.WithPrefix())
	if err != nil {
		return nil, err
	}
	resp := &rpcpb.MemberListResponse{Header: found.Header}
	resp.Header.Revision = 0 // as in the response of a member
	for _, kv := range found.Kvs {
		var r registration
		if json.Unmarshal(kv.Value, &r) != nil || r.Addr == "" {
			continue // not written by a proxy
		}
		r.Metadata.Name = cmp.Or(r.Metadata.Name, strings.TrimPrefix(string(kv.Key), p.cfg.ResolverPrefix+"/"))
		resp.Members = append(resp.Members, &rpcpb.Member{Name: r.Metadata.Name, ClientURLs: []string{r.Addr}})
	}
	return resp, nil
}

// self returns this proxy as a member, for the client of a call.
func (p *Proxy) self(ctx context.Context) *rpcpb.Member {
	url := p.cfg.AdvertiseURL
	if from, ok := peer.FromContext(ctx); ok && url == "" {
		scheme := "http"
		if from.LocalAddr.Network() == "unix" {
			scheme = "unix"
		}
		if _, secure := from.AuthInfo.(credentials.TLSInfo); secure {
			scheme += "s"
		}
		url = scheme + "://" + from.LocalAddr.String()
	}
	return &rpcpb.Member{Name: hostname(url), ClientURLs: []string{url}}
}

// hostname returns the name of this machine, or fallback. Clients ignore members without a name.
func hostname(fallback string) string {
	if name, err := os.Hostname(); err == nil && name != "" {
		return name
	}
	return fallback
}
