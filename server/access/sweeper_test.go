package access

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

// kept returns the number of tokens in memory, and whether a sweep is scheduled.
func (m *testMember) kept() (tokens int, scheduled bool) {
	synctest.Wait()
	if t := m.simple; t != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		return max(len(t.known.entries), len(t.users)), t.sweeper.timer != nil
	}
	k := m.tokens.(*jwtTokens).keys.Load()
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.verified.entries), k.sweeper.timer != nil
}

// wantKept also checks that only a member with tokens has a timer.
func wantKept(t *testing.T, m *testMember, when string, want int) {
	t.Helper()
	if tokens, scheduled := m.kept(); tokens != want || scheduled != (want > 0) {
		t.Errorf("%s: %d tokens are kept, want %d; a sweep is scheduled: %v", when, tokens, want, scheduled)
	}
}

func TestExpiredTokensAreFreedWithoutALogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := started(t, Options{TokenTTL: time.Minute})
		wantKept(t, m, "before a login", 0)
		for range 2 {
			used := m.login("u", "pw")
			m.login("root", "rootpw")
			time.Sleep(time.Minute - 1)
			wantKept(t, m, "just before the expiry", 2)
			for range 3 {
				wantUser(t, m, "token in use", used, "u")
				time.Sleep(time.Minute - 1)
				wantKept(t, m, "while one is in use", 1)
			}
			time.Sleep(sweepPause)
			wantKept(t, m, "after the last expiry", 0)
		}
		m.login("u", "pw")
		m.Forget()
		wantKept(t, m, "after Forget", 0)
	})
}

func TestExpiredJWTsAreFreed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		keys := newKeys(t, "HS256")
		m := started(t, Options{Tokens: keys.flags + ",ttl=1m"})
		wantUser(t, m, "token of an hour", signed(t, "HS256", keys.private, rootClaims(m)), "root")
		wantUser(t, m, "token of a minute", m.login("u", "pw"), "u")
		time.Sleep(time.Minute - 1)
		wantKept(t, m, "just before the first expiry", 2)
		time.Sleep(sweepPause)
		wantKept(t, m, "after the first expiry", 1)
		time.Sleep(time.Hour)
		wantKept(t, m, "after the last expiry", 0)
		token := m.login("u", "pw")
		wantUser(t, m, "new token", token, "u")
		m.Forget()
		wantKept(t, m, "after Forget", 0)
		wantUser(t, m, "token after Forget", token, "u")
	})
}

// One token that stays in use does not keep the memory of a burst of logins.
func TestTableReleasesItsMemory(t *testing.T) {
	before := liveHeap()
	table := newLRU[int, int](maxTokens)
	for i := range maxTokens {
		table.put(i, i)
	}
	for key := range table.all() {
		if key != 7 {
			table.delete(key)
		}
	}
	if grown := liveHeap() - before; grown > 512<<10 {
		t.Errorf("a table with one entry takes %d bytes", grown)
	}
	if value, _ := table.get(7); value != 7 || len(table.entries) != 1 {
		t.Errorf("the table has %d entries, and the value %d", len(table.entries), value)
	}
}

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}
