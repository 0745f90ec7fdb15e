package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
)

// stillConnected is the idle time up to which credentials count although their user has newer ones.
const stillConnected = 10 * time.Second

func (m *member) secrets() []string { return m.Report.GetSetup().GetSecrets() }

// secrets reports a secret that does not protect all that it could, and an unfinished change of it.
func (e *exam) secrets() {
	holders := e.those(func(m *member) bool { return len(m.secrets()) > 0 })
	if len(holders) == 0 {
		return
	}
	if !e.AuthEnabled {
		e.add("secret-without-authentication", Advice, "The cluster has a secret, but authentication is off.",
			"All credentials permit everything, whatever their prefix.",
			Step{"When all programs have credentials, add root if it is missing:", e.command("user", "add", "root", "--no-password")},
			Step{"Turn authentication on:", e.command("auth", "enable")})
	}
	if faults, ids := e.secretFaults(), holders[0].secrets(); len(faults) > 0 {
		e.add(faults[0].Check, Urgent, faults[0].Evidence, faults[0].Response,
			Step{Text: "Give all members the same file in --secret-file. They read a changed file without a restart (docs/secret.md)."}, e.again())
	} else if len(ids) > 1 {
		e.oldSecrets(ids[:len(ids)-1])
	}
}

// secretFaults returns a fault if the members that answer have different secrets.
func (c *cluster) secretFaults() []Fault {
	known := c.those(func(m *member) bool { return m.Report.GetSetup() != nil })
	if !slices.ContainsFunc(known, func(m *member) bool { return !slices.Equal(m.secrets(), known[0].secrets()) }) {
		return nil
	}
	var each []string
	for _, m := range known {
		each = append(each, m.name+" has "+cmp.Or(strings.Join(m.secrets(), " and "), "none"))
	}
	return []Fault{newFault("secrets-differ", known, "The members have different secrets: "+strings.Join(each, ", ")+".",
		"A program may be able to connect to some members only.")}
}

// oldSecrets reports the secrets that a change has not removed yet.
func (e *exam) oldSecrets(ids []string) {
	var users []string
	for _, c := range e.credentialsInUse() {
		if slices.Contains(ids, c.Secret) {
			users = append(users, strconv.Quote(c.User))
		}
	}
	seen := "No use of its credentials was reported, but a program that is not connected may still have them."
	if len(users) > 0 {
		seen = "Its credentials are still used by " + strings.Join(slices.Compact(users), ", ") + "."
	}
	e.add("old-secret", Advice, fmt.Sprintf("The members still trust the old secret %s. %s", strings.Join(ids, " and "), seen),
		"Whoever has it can read and change all data. Its credentials end when it is removed.",
		Step{Text: "Renew all credentials, and then remove the old secret (docs/secret.md#change-the-secret)."})
}

// usedCredentials is a certificate of a client, with its remaining time by the clock of a member.
type usedCredentials struct {
	*coorddpb.UsedCredentials
	at   *member
	left time.Duration // at most expiresSoon
}

// credentialsInUse returns the certificates that are connected, and the last one of each user. They are
// sorted by user and expiry.
func (c *cluster) credentialsInUse() (all []usedCredentials) {
	byUser := map[string][]usedCredentials{}
	for _, m := range c.members {
		for _, u := range m.Report.GetSetup().GetCredentials() {
			left := millis(min(u.ExpiryUnixMs-m.Report.UnixMs, expiresSoon.Milliseconds()))
			byUser[u.User] = append(byUser[u.User], usedCredentials{u, m, left})
		}
	}
	for _, user := range slices.Sorted(maps.Keys(byUser)) {
		uses := byUser[user]
		last := slices.MinFunc(uses, func(a, b usedCredentials) int { return cmp.Compare(a.IdleMs, b.IdleMs) })
		uses = slices.DeleteFunc(uses, func(u usedCredentials) bool { return u != last && millis(u.IdleMs) > stillConnected })
		slices.SortFunc(uses, func(a, b usedCredentials) int { return cmp.Compare(a.left, b.left) })
		all = append(all, uses...)
	}
	return all
}

// expiringCredentials returns, for each user, the used credentials that expire first, if that is soon in relation to
// their lifetime. It omits those that have expired long ago and are not connected.
func (c *cluster) expiringCredentials() []usedCredentials {
	first := slices.CompactFunc(c.credentialsInUse(), func(a, b usedCredentials) bool { return a.User == b.User })
	return slices.DeleteFunc(first, func(u usedCredentials) bool {
		gone := u.left < -expiresUrgently && millis(u.IdleMs) > stillConnected
		return gone || u.left >= min(expiresSoon, millis(u.LifetimeMs)/4)
	})
}

// expiry returns a sentence about the end of the credentials.
func (u usedCredentials) expiry() string {
	when := "expire in " + Span(u.left)
	if u.left <= 0 {
		when = "expired " + Span(u.left) + " ago"
	}
	return fmt.Sprintf("A client has connected with credentials of %q that %s.", u.User, when)
}

// credentialFaults returns a fault for each user whose credentials have expired.
func (c *cluster) credentialFaults() (all []Fault) {
	for _, u := range c.expiringCredentials() {
		if u.left <= 0 {
			all = append(all, newFault("credentials-expire", []*member{u.at}, u.expiry()))
		}
	}
	return all
}

// credentials reports used credentials that expire soon.
func (e *exam) credentials() {
	for _, u := range e.expiringCredentials() {
		severity := Advice
		if u.left < min(expiresUrgently, millis(u.LifetimeMs)/10) {
			severity = Urgent
		}
		e.add("credentials-expire", severity, u.expiry(), "Open connections stay open after that time, but new ones fail.",
			Step{Text: "Repeat the command \"coordd credentials\" for this user, and give the folder to its programs (docs/secret.md). " +
				"This finding ends when they have connected with it, or when you revoke the credentials."})
	}
}
