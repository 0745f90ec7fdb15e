package programs

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	etcdconcurrency "go.etcd.io/etcd/client/v3/concurrency"

	"github.com/coordd/coordd/pkg/clock"
)

// etcdHold is a lock or a leadership of etcd's package.
type etcdHold struct {
	key     string
	token   int64
	holds   clientv3.Cmp
	release func(context.Context) error
}

// etcdAcquirer waits until a session holds the claim with a name.
type etcdAcquirer func(s *etcdconcurrency.Session, name string) (etcdHold, error)

// eachEtcdSession calls f with one session of etcd's package after another, while again reports true.
func (s *Scenario) eachEtcdSession(ctx context.Context, again func() bool, f func(*etcdconcurrency.Session)) {
	for again() {
		session, err := etcdconcurrency.NewSession(s.etcd, etcdconcurrency.WithTTL(int(s.TTL.Seconds())), etcdconcurrency.WithContext(ctx))
		if err == nil {
			f(session)
			_ = session.Close() // the lease may be gone
		}
		_ = clock.Sleep(ctx, pace) // again checks ctx
	}
}

// inEtcdSessions returns a program that keeps its session until it learns that the session has ended.
func inEtcdSessions(acquire etcdAcquirer) func(context.Context, *program) error {
	return func(ctx context.Context, p *program) error {
		p.s.eachEtcdSession(ctx, func() bool { return p.asks(ctx) }, func(s *etcdconcurrency.Session) {
			for p.asks(ctx) && s.Ctx().Err() == nil {
				err := holdOnceWithEtcd(p, s, acquire)
				if errors.Is(err, rpctypes.ErrLeaseNotFound) || errors.Is(err, etcdconcurrency.ErrSessionExpired) {
					return
				}
				_ = clock.Sleep(ctx, pace) // the loop checks ctx
			}
		})
		return nil
	}
}

func holdOnceWithEtcd(p *program, s *etcdconcurrency.Session, acquire etcdAcquirer) error {
	h, err := acquire(s, p.kind.name)
	if err != nil {
		return err
	}
	if err := p.work(s.Ctx(), etcdFence(s.Client(), h.token, h.holds)); err != nil {
		return err
	}
	if h.release(s.Ctx()) != nil { // a second Resign would do nothing
		retry(s.Ctx(), func() error {
			_, err := s.Client().Delete(s.Ctx(), h.key)
			return err
		})
	}
	return nil
}

func lockEtcdMutex(s *etcdconcurrency.Session, name string) (etcdHold, error) {
	m := etcdconcurrency.NewMutex(s, name)
	if err := m.Lock(s.Ctx()); err != nil {
		return etcdHold{}, err
	}
	// The Mutex does not tell its token.
	r, err := s.Client().Txn(s.Ctx()).If(m.IsOwner()).Then(clientv3.OpGet(m.Key())).Commit()
	if err != nil {
		return etcdHold{}, err
	}
	if !r.Succeeded {
		return etcdHold{}, etcdconcurrency.ErrSessionExpired
	}
	return etcdHold{
		key:     m.Key(),
		token:   r.Responses[0].GetResponseRange().Kvs[0].CreateRevision,
		holds:   m.IsOwner(),
		release: m.Unlock,
	}, nil
}

func winEtcdElection(s *etcdconcurrency.Session, name string) (etcdHold, error) {
	e := etcdconcurrency.NewElection(s, name)
	if err := e.Campaign(s.Ctx(), "address"); err != nil {
		return etcdHold{}, err
	}
	return etcdHold{
		key:     e.Key(),
		token:   e.Rev(),
		holds:   clientv3.Compare(clientv3.CreateRevision(e.Key()), "=", e.Rev()),
		release: e.Resign,
	}, nil
}
