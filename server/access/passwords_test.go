package access

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc/peer"

	"github.com/coordd/coordd/api/authpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
)

// meter counts the work of bcrypt. The unit is the work for cost 0.
type meter struct {
	work, calls, running, most atomic.Int64
}

func (b *meter) compare(hash, password []byte) error {
	b.calls.Add(1)
	if cost, err := bcrypt.Cost(hash); err == nil {
		b.work.Add(1 << cost)
	}
	running := b.running.Add(1)
	defer b.running.Add(-1)
	for most := b.most.Load(); running > most && !b.most.CompareAndSwap(most, running); most = b.most.Load() {
	}
	return bcrypt.CompareHashAndPassword(hash, password)
}

func metered(m *testMember) *meter {
	b := &meter{}
	m.passwords.compare = b.compare
	return b
}

// from returns a context of a client with this address.
func from(ctx context.Context, ip string) context.Context {
	return peer.NewContext(ctx, &peer.Peer{Addr: &net.TCPAddr{IP: net.ParseIP(ip), Port: 1234}})
}

func wantLogin(t *testing.T, m *testMember, ip, name, password string, want error) {
	t.Helper()
	if _, err := m.Login(from(t.Context(), ip), name, password); !errors.Is(err, want) {
		t.Errorf("login of %s from %s with password %q: error %v, want %v", name, ip, password, err, want)
	}
}

// Many logins at the same time cost one bcrypt, and later ones none.
func TestLoginStorm(t *testing.T) {
	m := started(t, Options{})
	b := metered(m)
	var wg sync.WaitGroup
	for range 100 {
		wg.Go(func() { m.login("u", "pw") })
	}
	wg.Wait()
	m.login("u", "pw")
	if n := b.calls.Load(); n != 1 {
		t.Errorf("%d calls of bcrypt, want 1", n)
	}
}

// A changed password is effective at once, also if the old one was verified before.
func TestPasswordChange(t *testing.T) {
	m := started(t, Options{})
	other := m.c.start()
	defer other.stop()
	other.login("u", "pw")
	m.setPassword("u", "new")
	wantLogin(t, other, "10.0.0.1", "u", "pw", errs.ErrAuthFailed)
	wantLogin(t, other, "10.0.0.1", "u", "new", nil)
	m.setPassword("u", "pw")
	wantLogin(t, other, "10.0.0.1", "u", "pw", nil)
	wantLogin(t, other, "10.0.0.1", "u", "new", errs.ErrAuthFailed)
}

// A login is refused if the password changes after it was verified and before the login is applied.
// With the same password as before, the login succeeds.
func TestPasswordChangeDuringLogin(t *testing.T) {
	m := started(t, Options{})
	m.before = func() { m.setPassword("u", "new") }
	wantLogin(t, m, "10.0.0.1", "u", "pw", errs.ErrAuthFailed)
	m.before = func() { m.setPassword("u", "new") }
	wantUser(t, m, "same password", m.login("u", "new"), "u")
	m.before = func() {
		m.change(&requestpb.InternalRaftRequest{AuthUserDelete: &rpcpb.AuthUserDeleteRequest{Name: "u"}})
	}
	wantLogin(t, m, "10.0.0.1", "u", "new", errs.ErrAuthFailed)
	m.before = m.disable
	wantLogin(t, m, "10.0.0.1", "root", "rootpw", errs.ErrAuthNotEnabled)
}

// A wrong password causes the same work as an unknown user, whatever cost the stored hash has.
func TestUnknownUserTakesAsLong(t *testing.T) {
	m := started(t, Options{BcryptCost: 7})
	for cost := 4; cost <= 7; cost++ {
		hash, err := bcrypt.GenerateFromPassword([]byte("pw"), cost)
		if err != nil {
			t.Fatal(err)
		}
		m.change(&requestpb.InternalRaftRequest{AuthUserAdd: &rpcpb.AuthUserAddRequest{Name: fmt.Sprint("cost", cost), HashedPassword: string(hash)}})
	}
	m.change(&requestpb.InternalRaftRequest{AuthUserAdd: &rpcpb.AuthUserAddRequest{Name: "empty hash"}})
	for _, name := range []string{"unknown", "u", "cost4", "cost5", "cost6", "cost7", "empty hash", "", strings.Repeat("long", 1000)} {
		b := metered(m)
		wantLogin(t, m, "10.0.0.1", name, "wrong", errs.ErrAuthFailed)
		if n := b.work.Load(); n != 1<<7 {
			t.Errorf("%.20q: work %d, want %d", name, n, 1<<7)
		}
		wantLogin(t, m, "10.0.0.1", name, "wrong", errs.ErrAuthFailed) // the same again
		if n := b.work.Load(); n != 1<<7 {
			t.Errorf("%.20q: the second attempt did more work", name)
		}
	}
}

// An address can try a few passwords for a user, and then must wait. The right password is refused,
// too, from this address only, and not for long.
func TestGuessesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := started(t, Options{})
		m.login("u", "pw") // its result is kept, which must not help to guess
		const attacker, friend = "10.0.0.1", "10.0.0.2"
		for _, name := range []string{"u", "nobody"} {
			for i := range maxGuesses {
				wantLogin(t, m, attacker, name, fmt.Sprint(i), errs.ErrAuthFailed)
			}
			wantLogin(t, m, attacker, name, "another", errs.ErrTooManyRequests)
		}
		wantLogin(t, m, attacker, "u", "pw", errs.ErrTooManyRequests)
		wantLogin(t, m, attacker, "root", "rootpw", nil)
		wantLogin(t, m, friend, "u", "pw", nil)

		time.Sleep(guessPause)
		wantLogin(t, m, attacker, "u", "pw", nil)
		wantLogin(t, m, attacker, "u", "another", errs.ErrAuthFailed)
		wantLogin(t, m, attacker, "u", "one more", errs.ErrTooManyRequests)
	})
}

// Neither a rotation of passwords nor logins that end before their check use up guesses.
func TestOnlyWrongPasswordsAreGuesses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := started(t, Options{})
		for i := range 2 * maxGuesses {
			m.setPassword("u", fmt.Sprint("new", i))
			wantLogin(t, m, "10.0.0.1", "u", fmt.Sprint("new", i), nil)
		}

		slots := m.passwords.workers.slots
		for range cap(slots) {
			slots <- struct{}{}
		}
		for i := range 2 * maxGuesses {
			ctx, cancel := context.WithTimeout(from(t.Context(), "10.0.0.1"), time.Millisecond)
			if _, err := m.Login(ctx, "u", fmt.Sprint("unchecked", i)); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("login while all workers are busy: %v", err)
			}
			cancel()
		}
		for range cap(slots) {
			<-slots
		}

		for i := range maxGuesses {
			wantLogin(t, m, "10.0.0.1", "u", fmt.Sprint("wrong", i), errs.ErrAuthFailed)
		}
		wantLogin(t, m, "10.0.0.1", "u", "one more", errs.ErrTooManyRequests)
	})
}

// Passwords that arrive together cannot exceed the limit while their checks run.
func TestConcurrentGuessesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, release := blocked(t)
		var wg sync.WaitGroup
		for i := range maxGuesses {
			wg.Go(func() { wantLogin(t, m, "10.0.0.1", "u", fmt.Sprint(i), errs.ErrAuthFailed) })
		}
		synctest.Wait()
		wantLogin(t, m, "10.0.0.1", "u", "one more", errs.ErrTooManyRequests)
		release()
		wg.Wait()
	})
}

// A program that repeats the same wrong password does not keep others at its address from logging in.
func TestRepeatedWrongPassword(t *testing.T) {
	m := started(t, Options{})
	b := metered(m)
	for range 10 * maxGuesses {
		wantLogin(t, m, "10.0.0.1", "u", "old", errs.ErrAuthFailed)
	}
	wantLogin(t, m, "10.0.0.1", "u", "pw", nil)
	if n := b.calls.Load(); n != 2 {
		t.Errorf("%d calls of bcrypt, want 2", n)
	}
}

// blocked returns a member whose bcrypt does not return before release is called.
func blocked(t *testing.T) (m *testMember, release func()) {
	m = started(t, Options{})
	ch := make(chan struct{})
	m.passwords.compare = func(hash, password []byte) error {
		<-ch
		return bcrypt.CompareHashAndPassword(hash, password)
	}
	return m, func() { close(ch) }
}

// If the caller that checks a password leaves, another one with the same password continues.
func TestCanceledCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, release := blocked(t)
		for range cap(m.passwords.workers.slots) {
			m.passwords.workers.slots <- struct{}{}
		}
		ctx, cancel := context.WithCancel(t.Context())
		first, second := make(chan error, 1), make(chan error, 1)
		go func() { _, err := m.Login(ctx, "u", "pw"); first <- err }()
		synctest.Wait()
		go func() { _, err := m.Login(t.Context(), "u", "pw"); second <- err }()
		synctest.Wait()
		cancel()
		if err := <-first; !errors.Is(err, context.Canceled) {
			t.Errorf("canceled login: %v", err)
		}
		for range cap(m.passwords.workers.slots) {
			<-m.passwords.workers.slots
		}
		release()
		if err := <-second; err != nil {
			t.Errorf("other login: %v", err)
		}
	})
}

// The number of logins that wait for bcrypt is bounded, and so are the processors that run it.
func TestChecksAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, release := blocked(t)
		const free = 10
		for i := range maxChecks - free {
			m.passwords.checks[m.passwords.digest(fmt.Sprint(i))] = make(chan struct{})
		}
		var failed, refused atomic.Int64
		var wg sync.WaitGroup
		for i := range 2 * free {
			wg.Go(func() {
				switch _, err := m.Login(t.Context(), fmt.Sprint("user", i), "x"); {
				case errors.Is(err, errs.ErrAuthFailed):
					failed.Add(1)
				case errors.Is(err, errs.ErrTooManyRequests):
					refused.Add(1)
				default:
					t.Error(err)
				}
			})
		}
		synctest.Wait()
		release()
		wg.Wait()
		if failed.Load() != free || refused.Load() != free {
			t.Errorf("%d logins failed and %d were refused, want %d each", failed.Load(), refused.Load(), free)
		}
	})
	m := started(t, Options{})
	b := metered(m)
	var wg sync.WaitGroup
	for i := range 50 {
		wg.Go(func() { wantLogin(t, m, "10.0.0.1", fmt.Sprint("user", i), "x", errs.ErrAuthFailed) })
	}
	wg.Wait()
	if most := b.most.Load(); most > int64(cap(m.passwords.workers.slots)) {
		t.Errorf("%d calls of bcrypt ran at the same time, want at most %d", most, cap(m.passwords.workers.slots))
	}
}

// A flood of wrong passwords from one address delays the logins of others by the work for a few passwords,
// not by the whole queue.
func TestFloodOfLogins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := started(t, Options{})
		const duration = time.Second // of one bcrypt
		m.passwords.compare = func(hash, password []byte) error {
			time.Sleep(duration)
			return bcrypt.CompareHashAndPassword(hash, password)
		}
		var failed, refused atomic.Int64
		var wg sync.WaitGroup
		for i := range 2 * maxWaiting {
			wg.Go(func() {
				switch _, err := m.Login(from(t.Context(), "10.0.0.1"), fmt.Sprint("user", i), "x"); {
				case errors.Is(err, errs.ErrAuthFailed):
					failed.Add(1)
				case errors.Is(err, errs.ErrTooManyRequests):
					refused.Add(1)
				default:
					t.Error(err)
				}
			})
		}
		synctest.Wait()
		start := time.Now()
		wantLogin(t, m, "10.0.0.2", "u", "pw", nil)
		if took := time.Since(start); took > 3*duration {
			t.Errorf("a login from another address took %v", took)
		}
		wg.Wait()
		if failed.Load() != maxWaiting || refused.Load() != maxWaiting {
			t.Errorf("%d logins failed and %d were refused, want %d each", failed.Load(), refused.Load(), maxWaiting)
		}
		if n := len(m.passwords.workers.queues); n != 0 {
			t.Errorf("%d queues are left", n)
		}
	})
}

// The hash that stands for an unknown user must be a valid one, or bcrypt would return at once.
func TestDecoy(t *testing.T) {
	for cost := 4; cost <= 6; cost++ {
		if got, err := bcrypt.Cost(decoy(cost)); got != cost || err != nil {
			t.Errorf("cost %d: %d, error %v", cost, got, err)
		}
		if err := bcrypt.CompareHashAndPassword(decoy(cost), []byte("x")); !errors.Is(err, bcrypt.ErrMismatchedHashAndPassword) {
			t.Errorf("cost %d: %v", cost, err)
		}
	}
}

func TestUserWithoutPassword(t *testing.T) {
	m := started(t, Options{})
	m.change(&requestpb.InternalRaftRequest{AuthUserAdd: &rpcpb.AuthUserAddRequest{Name: "cert", Options: &authpb.UserAddOptions{NoPassword: true}}})
	for _, password := range []string{"", "x"} {
		wantLogin(t, m, "10.0.0.1", "cert", password, errs.ErrNoPasswordUser)
	}
}

func TestLongPassword(t *testing.T) {
	m := started(t, Options{})
	if _, err := m.Hash(t.Context(), strings.Repeat("p", 73)); !errors.Is(err, errs.ErrPasswordTooLong) {
		t.Errorf("hash: %v", err)
	}
	m.setPassword("u", strings.Repeat("p", 72))
	wantLogin(t, m, "10.0.0.1", "u", strings.Repeat("p", 72), nil)
}
