package python

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

// bug is a deliberate bug in the Python package, with a scene that must reveal it.
type bug struct {
	name     string
	file     string
	old, new string
	scene    scene
	want     error
}

var bugs = []bug{
	{
		name:  "no-deadline",
		file:  "_leases.py",
		old:   "self.ttl * 7 / 8",
		new:   "self.ttl * 100",
		scene: cutHolder,
		want:  errOverlap,
	},
	{
		name:  "no-fence",
		file:  "_locks.py",
		old:   "[fence, *conditions]",
		new:   "conditions",
		scene: revokeHolder,
		want:  errStale,
	},
	{
		name:  "repeats-without-idempotency-key",
		file:  "_calls.py",
		old:   "return (await post(url, headers | once, timeout))[0]",
		new:   "return (await post(url, headers, timeout) + await post(url, headers, timeout))[0]",
		scene: revokeHolder,
		want:  errTwice,
	},
	{
		name:  "resumes-at-the-present",
		file:  "_watch.py",
		old:   "self._caller.avoid(",
		new:   "self.position = -1; self._caller.avoid(",
		scene: cutHolder,
		want:  errEvents,
	},
	{
		name:  "resumes-at-the-last-event",
		file:  "_watch.py",
		old:   "events[-1].revision if",
		new:   "events[-1].revision - 1 if",
		scene: cutHolder,
		want:  errEvents,
	},
	{
		name:  "observer-reports-the-newest-key",
		file:  "_observe.py",
		old:   "itertools.groupby(self._keys.values()",
		new:   "itertools.groupby(reversed(self._keys.values())",
		scene: revokeHolder,
		want:  errLeaders,
	},
	{
		name:  "job-is-always-due",
		file:  "_period.py",
		old:   "due = decide(last, self._period, resting, now)",
		new:   "due = now",
		scene: cutHolder,
		want:  errPeriod,
	},
	{
		name:  "registers-the-first-value-again",
		file:  "_register.py",
		old:   "lease = await self._create(value)",
		new:   `lease = await self._create(encode("0"))`,
		scene: cutHolder,
		want:  errOldValue,
	},
}

// plant returns a copy of the source with the bug.
func (b bug) plant(t *testing.T) string {
	dir := t.TempDir()
	must.OK(t, os.CopyFS(dir, os.DirFS(source)))
	file := filepath.Join(dir, "coordd", b.file)
	text := string(must.Get(os.ReadFile(file))(t))
	if strings.Count(text, b.old) != 1 {
		t.Fatalf("%s must contain %q exactly once: update the bug %s", b.file, b.old, b.name)
	}
	must.OK(t, os.WriteFile(file, []byte(strings.Replace(text, b.old, b.new, 1)), 0o600))
	return dir
}

func TestBugsFit(t *testing.T) {
	for _, b := range bugs {
		b.plant(t)
	}
}

func TestBugsAreFound(t *testing.T) {
	if testing.Short() {
		t.Skip("the deliberate bugs are part of the long run")
	}
	d := deploy(t, false)
	if d == nil {
		return
	}
	for _, b := range bugs {
		t.Run(b.name, func(t *testing.T) {
			r := newRun(t, d, b.plant(t))
			// A scene can miss a bug, for example if a renewal notices the loss before the next write.
			for i := range 10 {
				r.play(b.scene, []string{threads, asyncio}[i%2], proxied)
				if err := r.check(); errors.Is(err, b.want) {
					t.Logf("found in scene %d: %v", i+1, err)
					return
				}
			}
			t.Errorf("no check has reported that %v", b.want)
		})
	}
}
