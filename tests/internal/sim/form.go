package sim

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"time"

	"google.golang.org/grpc/credentials"
	grpcpeer "google.golang.org/grpc/peer"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	asking "github.com/coordd/coordd/cluster/ask"
	"github.com/coordd/coordd/peer"
)

// forming is the network of a member that finds the others by --join.
type forming struct {
	infoNetwork
	life int
}

// forming returns that network for the current life of the member.
func (m *member) forming() *forming { return &forming{infoNetwork{m}, m.lives} }

// newcomerService answers the calls that a member without a cluster accepts.
type newcomerService struct {
	peer.Service // nil, since nobody calls the other methods
	found        func(context.Context, *peerpb.FoundRequest) (*peerpb.FoundResponse, error)
}

// Found implements peer.Service.
func (s newcomerService) Found(ctx context.Context, r *peerpb.FoundRequest) (*peerpb.FoundResponse, error) {
	return s.found(ctx, r)
}

// Info implements peer.Service.
func (s newcomerService) Info(context.Context, *peerpb.InfoRequest) (*peerpb.InfoResponse, error) {
	return nil, errLost
}

// Join implements peer.Service.
func (s newcomerService) Join(context.Context, *peerpb.JoinRequest) (*peerpb.JoinResponse, error) {
	return nil, errLost
}

// Answer implements ask.Network.
func (f *forming) Answer(found func(context.Context, *peerpb.FoundRequest) (*peerpb.FoundResponse, error)) (stop func() error) {
	m := f.m
	e := m.c.network.newEndpoint(peer.Config{Service: newcomerService{found: found}}, m.id, m.url)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.lives == f.life {
		m.endpoint = e
		e.Start()
	}
	return e.Close
}

// Found implements ask.Network.
func (f *forming) Found(ctx context.Context, to asking.Address, r *peerpb.FoundRequest) (*peerpb.FoundResponse, error) {
	return ask(ctx, f, to.URL, r, peer.Service.Found)
}

// Join implements ask.Network.
func (f *forming) Join(ctx context.Context, url string, r *peerpb.JoinRequest) (*peerpb.JoinResponse, error) {
	if f.m.c.network.certified {
		verified := tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{}}}
		ctx = grpcpeer.NewContext(ctx, &grpcpeer.Peer{AuthInfo: credentials.TLSInfo{State: verified}})
	}
	return ask(ctx, f, url, r, peer.Service.Join)
}

// ask calls a method of the member at a URL.
func ask[Req, Resp any](ctx context.Context, f *forming, url string, r Req, method func(peer.Service, context.Context, Req) (Resp, error)) (resp Resp, err error) {
	f.m.mu.Lock()
	own, alive := f.m.endpoint, f.m.lives == f.life
	f.m.mu.Unlock()
	other := f.m.c.network.at(url)
	if !alive || own == nil || other == nil {
		return resp, errLost
	}
	if other, err = own.network.hop(ctx, own.host, other.host); err != nil {
		return resp, err
	}
	answer, answerErr := method(other.cfg.Service, ctx, r)
	if _, err := own.network.hop(ctx, other.host, own.host); err != nil {
		return resp, err
	}
	return answer, answerErr
}

// form founds another cluster, whose members know only the addresses of all. Meanwhile messages are lost, and
// members are killed, lose power, and lose their files, though never half of them. There must be one cluster in
// the end, and it must have everything that it has acknowledged.
func (c *cluster) form(dir string) {
	rng := rand.New(rand.NewPCG(c.seed, 9))
	s := c.shape
	s.forms = true
	next, err := newCluster(c.seed, s, filepath.Join(dir, "formed"))
	if err != nil {
		c.violate("sim: %v", err)
		return
	}
	defer func() {
		next.close()
		for _, v := range next.violations {
			c.violate("while a cluster formed itself, after %v: %s", v.At, v.What)
		}
	}()
	next.network.set(func() {
		next.network.weather = weather{drop: 0.3 * rng.Float64(), dup: 0.2, delay: time.Duration(1 + rng.Int64N(int64(300*time.Millisecond))), reorder: true}
	})
	for _, m := range next.all() {
		next.wg.Go(func() { next.revive(m) })
	}
	acknowledged := make(chan []string, 1)
	next.wg.Go(func() { acknowledged <- next.writeAll(rand.New(rand.NewPCG(c.seed, 10))) })
	next.disturbForming(rng)
	next.network.set(func() { next.network.weather = weather{} })
	if !next.oneCluster() {
		return
	}
	next.stopNow()
	keys := <-acknowledged
	for _, m := range next.all() {
		n, life := m.live()
		got, err := content(life, n)
		for _, key := range keys {
			if _, found := got[key]; !found {
				next.violate("%s lacks %s, which was acknowledged: %v", m.name, key, err)
				return
			}
		}
	}
	c.count(func(s *Stats) { s.Formed++ })
}

// disturbForming stops members while they found a cluster, and starts them again.
func (c *cluster) disturbForming(rng *rand.Rand) {
	wipes := rng.IntN((c.shape.members-1)/2 + 1)
	for range rng.IntN(10) {
		time.Sleep(time.Duration(rng.Int64N(int64(time.Second))))
		m := c.all()[rng.IntN(c.shape.members)]
		c.waitIdle()
		m.cut(rng.IntN(2) == 0)
		if wipes > 0 && rng.IntN(3) == 0 {
			wipes--
			m.mu.Lock()
			m.deleteFiles()
			m.mu.Unlock()
		}
		pause := time.Duration(rng.Int64N(int64(3 * time.Second)))
		c.wg.Go(func() {
			time.Sleep(pause)
			c.revive(m)
		})
	}
}

// oneCluster waits until all members belong to one cluster and have votes.
func (c *cluster) oneCluster() bool {
	var seen []string
	for end := c.now() + 3*recovery; c.now() < end && !c.failed(); time.Sleep(100 * time.Millisecond) {
		seen = nil
		clusters, voters := map[uint64]bool{}, 0
		for _, m := range c.all() {
			n := m.running()
			if n == nil {
				seen = append(seen, m.name+" has no cluster")
				continue
			}
			clusters[n.ClusterID()] = true
			seen = append(seen, fmt.Sprintf("%s belongs to %x with %v", m.name, n.ClusterID(), m.table()))
			if isClosed(n.Ready()) && !n.IsLearner() && len(m.table()) == c.shape.members {
				voters++
			}
		}
		if len(clusters) > 1 {
			c.violate("there are two clusters: %v", seen)
			return false
		}
		if voters == c.shape.members {
			return c.settle()
		}
	}
	c.violate("the members have not formed a cluster: %v", seen)
	return false
}

// writeAll writes one key after another until the workload ends, and returns those that were acknowledged.
func (c *cluster) writeAll(rng *rand.Rand) (keys []string) {
	for i := 0; c.stop.Err() == nil; i++ {
		if _, n, life := c.pick(rng); n != nil && isClosed(n.Ready()) {
			ctx, cancel := context.WithTimeout(life, time.Second)
			key := fmt.Sprintf("key%03d", i)
			if _, err := n.Put(ctx, &rpcpb.PutRequest{Key: []byte(key)}); err == nil {
				keys = append(keys, key)
			}
			cancel()
		}
		pause(c.stop, 50*time.Millisecond)
	}
	return keys
}
