package doctor

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
)

func TestSecretFindings(t *testing.T) {
	type use struct {
		secret           string
		left, life, idle time.Duration
	}
	const year = 365 * day
	for name, c := range map[string]struct {
		secrets     string // of each member
		open        bool
		uses        []use // one on each member
		check, text string
		severity    Severity
	}{
		"fine":              {secrets: "a,a,a", uses: []use{{"a", 40 * day, year, 0}}},
		"short-lived":       {secrets: "a,a,a", uses: []use{{"a", 6 * time.Hour, 12 * time.Hour, 0}}},
		"renewed":           {secrets: "a,a,a", uses: []use{{"a", day, year, time.Hour}, {"a", year, year, time.Minute}}},
		"long gone":         {secrets: "a,a,a", uses: []use{{"a", -20 * day, year, 30 * day}}},
		"daily job":         {"a,a,a", false, []use{{"a", 20 * day, year, day}}, "credentials-expire", "in 20 days", Advice},
		"one of two":        {"a,a,a", false, []use{{"a", 3 * day, year, time.Second}, {"a", year, year, 0}}, "credentials-expire", "in 3 days", Urgent},
		"expired":           {"a,a,a", false, []use{{"a", -20 * day, year, 0}}, "credentials-expire", "20 days ago", Broken},
		"finished job":      {"a,a,a", false, []use{{"a", -3 * time.Second, 40 * time.Second, 43 * time.Second}}, "credentials-expire", "3 s ago", Advice},
		"just finished":     {"a,a,a", false, []use{{"a", -time.Second, time.Hour, 5 * time.Second}}, "credentials-expire", "expired", Advice},
		"idle":              {"a,a,a", false, []use{{"a", 3 * day, year, time.Hour}}, "credentials-expire", "in 3 days", Advice},
		"tried once":        {"a,a,a", false, []use{{"a", -day, year, time.Hour}}, "credentials-expire", "24 hours ago", Advice},
		"used at the start": {secrets: "a,a,a", uses: []use{{"a", 5 * time.Minute, time.Hour, 55 * time.Minute}}},
		"open":              {"a,a,a", true, nil, "secret-without-authentication", "is off", Advice},
		"not copied":        {"a b,a,a b", false, nil, "secrets-differ", "m2 has a,", Urgent},
		"missing":           {"a,a,", false, nil, "secrets-differ", "m3 has none", Urgent},
		"old in use":        {"a b,a b,a b", false, []use{{"a", year, year, 0}}, "old-secret", `used by "shop"`, Advice},
		"old unused":        {"a b,a b,a b", false, []use{{"b", year, year, 0}}, "old-secret", "No use", Advice},
	} {
		d := healthy(3)
		d.AuthEnabled = !c.open
		for i, ids := range strings.Split(c.secrets, ",") {
			d.Members[i].Report.Setup.Secrets = strings.Fields(ids)
		}
		for i, u := range c.uses {
			r := d.Members[i].Report
			r.Setup.Credentials = []*coorddpb.UsedCredentials{{
				User: "shop", Secret: u.secret, ExpiryUnixMs: r.UnixMs + u.left.Milliseconds(),
				LifetimeMs: u.life.Milliseconds(), IdleMs: u.idle.Milliseconds(),
			}}
		}
		broken := name == "expired" || c.check == "secrets-differ"
		if s := Summarize(d); (s.Condition != Healthy) != broken {
			t.Errorf("%s: the condition is %v, with the faults %v", name, s.Condition, s.Faults)
		}
		got := Examine([]Answer{{Description: d}}, nil)
		if c.check == "" && len(got) == 0 {
			continue
		}
		if len(got) != 1 || got[0].Check != c.check || got[0].Severity != c.severity || !strings.Contains(got[0].Seen, c.text) {
			t.Errorf("%s: got %+v, want %q with %q", name, got, c.check, c.text)
		}
	}
}

func TestRefusedCredentials(t *testing.T) {
	const year = 365 * day
	for name, c := range map[string]struct {
		ago, firstUse time.Duration // of the refusal, and of the user's valid credentials
		found         bool
	}{
		"old copy": {time.Hour, day, true}, "renewed since": {time.Hour, time.Minute, false}, "long ago": {2 * day, 3 * day, false},
	} {
		d := healthy(3)
		d.AuthEnabled = true
		r, user := d.Members[0].Report, "shop\x1b[2J"
		r.Setup.Credentials = []*coorddpb.UsedCredentials{{
			User: user, ExpiryUnixMs: r.UnixMs + year.Milliseconds(), LifetimeMs: year.Milliseconds(), UsedForMs: c.firstUse.Milliseconds(),
		}}
		d.Members[1].Report.Setup.RefusedCredentials = []*coorddpb.UsedCredentials{{User: user, Refusal: "revoked", IdleMs: c.ago.Milliseconds()}}
		got := Examine([]Answer{{Description: d}}, nil)
		if (len(got) > 0) != c.found || c.found && (got[0].Check != "credentials-refused" || !strings.Contains(got[0].Seen, `"shop\x1b[2J"`)) {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

// Whichever member answers, nobody is told to copy the secret of a minority.
func TestSecretOfTheMajority(t *testing.T) {
	const undecided = "Copy no file"
	for secrets, want := range map[string]string{ // m1 answers; ? is down
		"aab":   "Give m3 the same --secret-file as m1",
		"baa":   "Give m1 the same --secret-file as m2",
		"bbaaa": "Give m1 and m2 the same --secret-file as m3",
		"aaabb": "the same --secret-file as m1",
		"ba?":   undecided,
		"abc":   undecided,
		"aabb":  undecided,
		"bbaa?": undecided,
	} {
		d := healthy(len(secrets))
		for i, m := range d.Members {
			for _, l := range m.Report.Links {
				if other := secrets[l.To-1]; other == '?' {
					l.Connected, l.Error = false, "connection refused"
				} else if other != secrets[i] {
					l.Connected = false
					l.Error = fmt.Sprintf("the secrets differ: the other end has %c, and this one has %c: tls: bad", other, secrets[i])
				}
			}
			if secrets[i] != secrets[0] {
				m.Report = nil
			}
		}
		if f := Examine([]Answer{{Description: d}}, nil)[0]; !strings.Contains(f.Next[0].Text, want) {
			t.Errorf("%s: want %q, got %+v", secrets, want, f)
		}
	}
}
