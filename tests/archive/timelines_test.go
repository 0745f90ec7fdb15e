package archive

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

// Only the commands that restore have the identity of the archive.
func TestOldMachineReturns(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	identity, recipient := newIdentity(t)
	flags := []string{"--backup-url", dir, "--backup-recipients", recipient}
	old := cluster.New(t, 1, flags...)
	at := "--endpoints=" + old.Members[0].ClientURL
	restore := func(value string, more ...string) {
		t.Helper()
		m := cluster.NewMember(t, "m", flags...)
		restoreArchive(t, m, dir, append(more, "--identity-file", identity)...)
		m.Restart(t)
		if got := run(t, nil, "get", "k", "--print-value-only", "--endpoints", m.ClientURL); got != value+"\n" {
			t.Fatalf("restored %q, want %q", got, value)
		}
		run(t, nil, "put", "k", value+"+", "--endpoints", m.ClientURL)
		awaitOutput(t, ", encrypted (checked", "status", "--endpoints", m.ClientURL)
		if m.Stop(); strings.Contains(m.Log(), "would not return the state") {
			t.Errorf("a bad verdict after a restore:\n%s", m.Log())
		}
	}
	// taken returns the position that a restore takes, or "".
	taken := func() string {
		var out struct {
			Periods []struct {
				Position string
				Newest   bool
			}
		}
		run(t, &out, "backup", "list", dir)
		for _, p := range out.Periods {
			if p.Newest {
				return p.Position
			}
		}
		return ""
	}
	run(t, nil, "put", "k", "early", at)
	awaitArchived(t, old)
	early := taken()
	run(t, nil, "put", "k", "old", at)
	run(t, nil, "put", "leased", "v", "--ttl", "2s", at)
	old.Members[0].Stop()
	restore("early", "--position", early)
	restore("old", "--position", list(t, dir).Periods[0].Position)
	newest := taken()

	old.Start(t)
	awaitOutput(t, `"Count" : 0`, "get", "leased", "-w", "fields", at)
	awaitArchived(t, old)
	awaitOutput(t, "archive-shared", "doctor", at)
	advice := strings.Join(strings.Fields(cluster.Run(t, waitTimeout, "doctor", "--details", at).Stdout), " ")
	for _, want := range []string{
		"a later cluster was rebuilt or restored in its place",
		"restores take the later cluster: coordd backup choose " + dir + " --position " + newest,
		"omit the later one's writes: coordd backup choose " + dir + " --position " + early[:16],
	} {
		if !strings.Contains(advice, want) || strings.Contains(advice, "backup delete") {
			t.Errorf("doctor lacks %q, or would delete:\n%s", want, advice)
		}
	}
	// The line of status ends after the cause, and leaves the list of timelines to doctor.
	status := cluster.Run(t, waitTimeout, "status", at).Stdout
	if !regexp.MustCompile(`(?m)^Restorable: +not confirmed: [^;\n]+ \(see coordd doctor\)$`).MatchString(status) {
		t.Errorf("status lacks a short verdict:\n%s", status)
	}
	old.Members[0].Stop()
	old.Start(t)
	awaitArchived(t, old)
	if got := taken(); got != newest || got == "" {
		t.Fatalf("without a write of a client, a restore takes %q, want %q", got, newest)
	}

	run(t, nil, "put", "k", "late", at)
	old.Members[0].Stop()
	refused(t, "coordd backup choose", "backup", "verify", dir, "--latest")
	run(t, nil, "backup", "choose", dir, "--position", newest)
	awaitOutput(t, "a restore takes this one", "backup", "list", dir)
	if got := taken(); got != newest {
		t.Errorf("a restore takes %q, want %q", got, newest)
	}
	run(t, nil, "backup", "choose", dir, "--position", early)
	restore("late")
	if p := list(t, dir).Periods; len(p) != 4 || taken() != p[3].Position {
		t.Errorf("periods: %+v", p)
	}
}

// The archive begins after the last entry of the copy, so its listing shows only a gap.
func TestCopyFromBeforeTheArchive(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	dir := t.TempDir()
	c := cluster.New(t, 1)
	m, native := c.Members[0], c.Native(t)
	m.Stop()
	must.OK(t, os.CopyFS(m.Dir+".copy", os.DirFS(m.Dir)))
	c.Start(t)
	for range 30 {
		put(t, native, "k", "original")
	}
	m.Stop()
	m.Use(cluster.Program(t), "--backup-url", dir)
	c.Start(t)
	awaitArchived(t, c)
	wipe(t, m)
	must.OK(t, os.Rename(m.Dir+".copy", m.Dir))
	c.Start(t)
	awaitOutput(t, "side of a fork", "backup", "list", dir)
	refused(t, "has a fork", "backup", "verify", dir, "--latest")
}
