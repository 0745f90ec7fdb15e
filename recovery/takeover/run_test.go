package takeover

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/internal/test/testenv"
)

// changes are the operations that change a disk.
const changes = simfs.OpCreate | simfs.OpRename | simfs.OpRemove | simfs.OpMkdir | simfs.OpSyncDir | simfs.OpWrite | simfs.OpSync | simfs.OpPreallocate | simfs.OpLock

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("error is %v, want %q", err, text)
	}
}

// reach takes steps until m is in a stage, and kills it.
func (m *machine) reach(s stage) {
	must.OK(m.w.t, rounds(m.w.machines, func() bool { return m.stage() == s }))
	m.kill()
}

// In a crash, an operation and all later ones have no effect. With a full disk, the member can still clean up.
func TestFaultAtEveryOperation(t *testing.T) {
	testenv.SkipLong(t)
	for victim, role := range []string{"source", "party", "learner"} {
		for times, kind := range []string{"crash", "full disk"} {
			for after, hit := 0, true; hit && !t.Failed(); after++ {
				hit = false
				t.Run(fmt.Sprintf("%s/%s/%d", role, kind, after), func(t *testing.T) {
					w := newWorld(t, 2, victim/2, (after+times)%2 == 0)
					m := w.machines[victim]
					hits := m.faults.Add(simfs.Fault{Op: changes, After: after, Times: times, Err: syscall.ENOSPC, Short: 7})
					if err := rounds(w.machines, nil); err != nil && !errors.Is(err, syscall.ENOSPC) {
						t.Fatalf("the error hides its cause: %v", err)
					}
					if hit = hits() > 0; !hit && after < 30 {
						t.Fatal("the faults miss operations")
					}
					m.faults.Clear()
					m.checkFiles()
					w.complete(w.machines, 10)
				})
			}
		}
	}
}

// Members crash and act on old answers. Operators abort, and etcd commits entries whenever a majority can start it.
func TestRandomCrashes(t *testing.T) {
	testenv.SkipLong(t)
	seed := testenv.SeedOr(t, 0)
	for run := range uint64(40) {
		t.Run(fmt.Sprint(run), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, run))
			n := 1 + r.IntN(5)
			w := newWorld(t, n, r.IntN(2), r.IntN(2) == 0)
			lost := w.machines[r.IntN(n)].url()
			committed := w.runEtcd(r, n, position{10, 3})
			for range r.IntN(80 * n) {
				switch m, p := w.machines[r.IntN(len(w.machines))], r.IntN(100); {
				case p < 3:
					m.kill()
				case p < 6:
					m.faults.Add(simfs.Fault{Op: changes, After: r.IntN(20), Err: syscall.EIO})
				case p < 10:
					m.kill()
					if _, err := Abort(m.dir.Dir, false); err == nil {
						committed = w.runEtcd(r, n, committed)
					}
					m.checkFiles()
				case p < 11 && n >= 3:
					m.kill()
					m.without = []string{lost}
				default:
					if p < 80 {
						m.ask()
					}
					if err := m.step(); errors.Is(err, syscall.EIO) {
						m.faults.Clear()
					} else if !errors.Is(err, errTransfer) {
						must.OK(t, err)
					}
				}
			}
			w.complete(w.repair(), committed.Index)
		})
	}
}

// runEtcd commits an entry on a majority of the n voters if it can, and returns the last committed position.
func (w *world) runEtcd(r *rand.Rand, n int, committed position) position {
	free := slices.DeleteFunc(slices.Clone(w.machines[:n]), func(m *machine) bool { return !m.etcdStarts() })
	if len(free) <= n/2 {
		return committed
	}
	committed = position{committed.Index + 10, committed.Term + 1}
	for _, i := range r.Perm(len(free))[:n/2+1] {
		free[i].kill()
		free[i].last = position{committed.Index + r.Uint64N(3), committed.Term}
	}
	return committed
}

// repair ends all faults, follows the advice in the members' messages, and returns the members that can finish.
func (w *world) repair() []*machine {
	for _, m := range w.machines {
		m.faults.Clear()
	}
	must.OK(w.t, rounds(w.machines, nil))
	says := func(text string) func(*machine) bool {
		return func(m *machine) bool { return m.running == nil && strings.Contains(m.reasons[len(m.reasons)-1], text) }
	}
	if slices.ContainsFunc(w.machines, says("abort-takeover --force")) {
		for _, m := range w.machines {
			m.kill()
			_, err := Abort(m.dir.Dir, true)
			must.OK(w.t, err)
		}
	}
	return slices.DeleteFunc(slices.Clone(w.machines), says("remove this member and add it again"))
}

func TestNothingChangesUntilAllVotersAnswer(t *testing.T) {
	w := newWorld(t, 3, 1, false)
	must.OK(t, rounds(w.machines[1:], nil))
	for _, m := range w.machines {
		if _, err := os.Stat(filepath.Join(m.dir.Member(), "LOCK")); err == nil || !m.etcdStarts() {
			t.Fatalf("member %v has changed its directory", m.id)
		}
		m.checkFiles()
	}
	w.complete(w.machines[:3], 10)
	for i, want := range []string{"it converts the data: 1 of 2 MB", "it receives the converted data: 1 of 1 MB"} {
		if got := strings.Join(w.machines[i].reasons, "\n"); !strings.Contains(got, want) {
			t.Errorf("no progress %q in\n%s", want, got)
		}
	}
}

func TestVoterIsLostInEachStage(t *testing.T) {
	testenv.SkipLong(t)
	for s := waiting; s <= installing; s++ {
		for i := range 3 {
			t.Run(fmt.Sprintf("stage %d/member %d", s, i+1), func(t *testing.T) {
				w := newWorld(t, 3, 0, false)
				w.machines[i].reach(s)
				rest := slices.Delete(slices.Clone(w.machines), i, i+1)
				rest[0].kill()
				rest[0].without = []string{w.members[i].Name}
				w.complete(rest, 10)
				w.complete(w.machines, 10)
			})
		}
	}
}

func TestAbort(t *testing.T) {
	for s := fenced; s <= bound; s++ {
		w := newWorld(t, 2, 0, true)
		m := w.machines[0]
		m.reach(s)
		_, err := Abort(datadir.Dir{Root: m.dir.Root}, true)
		wantError(t, err, "--wal-dir")
		must.OK(t, m.start())
		_, err = Abort(m.dir.Dir, true)
		wantError(t, err, "in use")
		m.kill()
		if s == bound {
			_, err = Abort(m.dir.Dir, false)
			wantError(t, err, "has agreed")
		}
		for after := 0; err != nil; after++ {
			m.faults.Add(simfs.Fault{Op: changes, After: after, Err: syscall.EIO})
			if _, err = Abort(m.dir.Dir, s == bound); !errors.Is(err, syscall.EIO) {
				must.OK(t, err)
			}
			m.faults.Clear()
			m.checkFiles()
		}
		if !m.etcdStarts() {
			t.Fatalf("the fence of stage %d remains", s)
		}
		m.reach(installing)
		for range 2 {
			_, err = Abort(m.dir.Dir, true)
			wantError(t, err, "belongs to coordd")
			w.complete(w.machines, 10)
		}
	}
}

func TestDamage(t *testing.T) {
	spoil := func(path string) { must.OK(t, os.WriteFile(path, []byte("x"), 0o600)) }
	w := newWorld(t, 2, 0, true)
	m := w.machines[1]
	w.garble = true
	wantError(t, rounds(w.machines, nil), "checksum does not match")
	w.garble = false
	m.reach(copied)
	spoil(m.dir.copy()) // it is fetched again
	for _, file := range []string{m.dir.copy(), m.dir.record()} {
		m.reach(bound)
		spoil(file)
		wantError(t, m.step(), file+" is damaged")
		_, err := Abort(m.dir.Dir, true)
		must.OK(t, err)
	}
	m.reach(installing)
	wantError(t, Run(t.Context(), Config{Dir: datadir.Dir{Root: m.dir.Root}}), "--wal-dir")
	w.complete(w.machines, 10)
}

func TestNoSpaceChangesNothing(t *testing.T) {
	m := newWorld(t, 1, 0, false).machines[0]
	m.disk.full = true
	wantError(t, rounds(m.w.machines, nil), "2 MB are needed")
	if !m.etcdStarts() {
		t.Fatal("the member is fenced")
	}
}

func TestWrongPlaces(t *testing.T) {
	d := newWorld(t, 1, 0, false).machines[0].dir
	d.WAL = d.WALDir() + "/."
	must.OK(t, d.checkPlaces())
	d.WAL = newWorld(t, 1, 0, true).machines[0].dir.WAL
	wantError(t, Run(t.Context(), Config{Dir: d.Dir}), "restored without --wal-dir")
	d.Root = t.TempDir()
	wantError(t, Run(t.Context(), Config{Dir: d.Dir}), "use the --data-dir")
}

func TestKeptFilesAreNotReplaced(t *testing.T) {
	m := newWorld(t, 1, 0, false).machines[0]
	must.OK(t, os.MkdirAll(filepath.Join(m.dir.kept()[0], "db"), 0o700))
	wantError(t, m.step(), "move them to a safe place")
}

// silent is a network on which only the address "0" answers.
type silent struct{ Network }

func (silent) Info(ctx context.Context, url string) (*peerpb.InfoResponse, error) {
	if url != "0" {
		<-ctx.Done()
	}
	return &peerpb.InfoResponse{}, ctx.Err()
}

func TestSurveyIsBoundedAndDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSurvey(silent{})
		t.Cleanup(s.asking.Wait)
		for i := range maxAddresses + 5 {
			s.answers(t.Context(), []string{fmt.Sprint(i)})
		}
		synctest.Wait()
		if all := s.answers(t.Context(), nil); len(all) != maxAddresses || all[0].peerInfo == nil || !errors.Is(all[1].err, errNotAsked) {
			t.Fatalf("%d answers, beginning with %v", len(all), all[:2])
		}
	})
}
