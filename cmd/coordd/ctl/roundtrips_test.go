package ctl

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/protocol/groupkeys"
	"github.com/coordd/coordd/protocol/period"
)

const (
	// crowd is the number of objects of each kind in a crowded lab.
	crowd = 1000
	// roundTrip is the delay between the commands and that lab. Time is virtual, so only delays let it pass.
	roundTrip = 100 * time.Millisecond
)

// moveAway delays the bytes between the commands and the members, for the given duration of a round trip.
func (l *lab) moveAway(d time.Duration) {
	l.links.Impair(func(from, to string) bool { return from == "commands" || to == "commands" },
		testbed.Fault{Delay: d / 2})
}

// populate creates a crowd of tenants, leases, locks, jobs and groups. The user many has the roles of all tenants.
func (l *lab) populate() {
	t, ctx, c := l.t, l.t.Context(), l.nodes["m1"].Client()
	u := c.Users()
	must.Get(u.Add(ctx, "many", "pw"))(t)
	job := must.Get(json.Marshal(period.Record{State: period.Started, Start: time.Now(), PeriodMs: 1e9, Token: 1}))(t)
	for i := range crowd {
		name := fmt.Sprintf("t%04d", i)
		prefix := "/tenants/" + name + "/"
		must.Get(u.AddWithoutPassword(ctx, name))(t)
		must.Get(u.IsolateLeases(ctx, name, 10))(t)
		must.Get(u.AddRole(ctx, name))(t)
		must.Get(u.Grant(ctx, name, client.PermitReadWrite, prefix, client.WithPrefix()))(t)
		must.Get(u.GrantRole(ctx, "many", name))(t)
		id := must.Get(c.Grant(ctx, 1e6))(t).ID
		lease := client.WithLease(client.LeaseID(id))
		ops := []client.Op{
			client.OpPut(prefix+"key", "value"),
			client.OpPut("/leased/"+name, "value", lease),
			client.OpPut(fmt.Sprintf("/locks/%s/%x", name, id), "", lease),
			client.OpPut("/jobs/"+name+period.RecordSuffix, string(job)),
			client.OpPut(groupkeys.Of("/groups/"+name).Entry(id), `{"record":1}`, lease),
		}
		for k := range 30 {
			ops = append(ops, client.OpPut(fmt.Sprintf("/folders/%s/%d", name, k), ""))
		}
		must.Get(c.Txn(ctx).Then(ops...).Commit())(t)
	}
	l.wait(time.Second)
	for i := range crowd {
		must.Get(c.SetQuota(ctx, fmt.Sprintf("/tenants/t%04d/", i), client.QuotaLimits{Keys: 10}))(t)
	}
}

// uncounted has the commands without a row in TestRoundTrips.
var uncounted = slices.Concat(
	// They use only files, or ask only members.
	strings.Fields(`abort-takeover backup hashkv import migrate overrule rebuild rejoin remove-damaged secret
		downgrade member move-leader snapshot`),
	// They run until they are interrupted, or for a given time.
	strings.Fields(`bench check console elect make-mirror render top watch`),
	// They start a process, or run until they are interrupted.
	[]string{"lock", "run"},
	// TestRoundTripsOfCredentials has this one.
	[]string{"credentials"})

// TestRoundTrips runs each command in a crowded lab. A round trip for each object would be far above the limits.
func TestRoundTrips(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.found("m1")
		l.populate()
		c := l.nodes["m1"].Client()
		lease := fmt.Sprintf("%x", must.Get(c.Grant(l.t.Context(), 1e6))(l.t).ID)
		before := must.Get(c.Get(l.t.Context(), "x"))(l.t).Header.Revision
		file := l.path("dump")
		edited := strings.ReplaceAll(l.dump("/tenants/"), "value", "edited")
		must.OK(l.t, os.WriteFile(file, []byte(edited), 0o600))
		l.moveAway(roundTrip)
		const many = " --user many:pw"
		tried := map[string]bool{}
		for _, row := range []struct {
			line   string
			trips  int
			output string
		}{
			{"put key value", 5, "OK"},
			{"get /leased/ --prefix", 5, "t0999"},
			{"txn", 5, "SUCCESS"},
			{"del /leased/ --prefix", 5, "1000"},
			{fmt.Sprintf("revert /leased/ --prefix --include-leased --rev %d --yes", before), 50, "1,000"},
			{"history /leased/ --prefix --limit 0", 60, "t0999"},
			{"ls /folders/", 25, "t0999"},
			{"ls /folders/ --count", 25, "30 /folders/t0999/"},
			{"ls /folders/ --size", 90, "0 B /folders/t0999/"},
			{"ls /folders/ --tree", 25, "t0999"},
			{"ls /tenants/ --size", 25, "5 B /tenants/t0999/"},
			{"dump /folders/", 20, "30,000 keys"},
			{"locks --limit 0", 70, "/groups/t0999"},
			{"doctor", 70, "990 more"},
			{"status", 10, ""},
			{"endpoint health", 10, "healthy"},
			{"endpoint status", 5, ""},
			{"endpoint hashkv", 5, ""},
			{"alarm list", 5, ""},
			{"alarm disarm", 5, ""},
			{"lease grant 60", 5, "granted"},
			{"lease list --owner", 5, "found 10"},
			{"lease owners", 5, "t0999"},
			{"lease timetolive --keys " + lease, 5, "remaining"},
			{"lease keep-alive --once " + lease, 5, "keepalived"},
			{"lease revoke " + lease, 5, "revoked"},
			{"lease isolate t0001", 10, "isolated"},
			{"lease share t0001", 5, "shared"},
			{"quota set /folders/ --keys 100000", 10, "30000 of"},
			{"quota list", 5, "t0999"},
			{"quota delete /folders/", 5, "Removed"},
			{"tenant add shop --no-password --bytes 1MiB", 40, "Tenant shop"},
			{"tenant list", 25, "t0999"},
			{"tenant remove shop --yes", 50, "Removed tenant shop"},
			{"role add new", 5, "created"},
			{"role grant-permission new read key", 5, "updated"},
			{"role get new", 5, "key"},
			{"role list", 5, "t0999"},
			{"user add new:pw", 5, "created"},
			{"user passwd new --interactive=false", 10, "updated"},
			{"user grant-role new new", 5, "granted"},
			{"user revoke-role new new", 5, "revoked"},
			{"user list", 5, "t0999"},
			{"user get many --detail", 20, "Role t0999"},
			{"user delete new", 5, "deleted"},
			{"role revoke-permission new key", 5, "revoked"},
			{"role delete new", 5, "deleted"},
			{"auth status", 5, "false"},
			{"auth enable --add-root --user root:pw", 15, "Enabled"},
			{"ls /tenants/ --count" + many, 60, "1 /tenants/t0999/"},
			{"dump /tenants/" + many, 60, "1,000 keys"},
			{"load " + file + " --yes" + many, 150, "1,000"},
			{"auth disable --user root:pw", 5, "Disabled"},
			{"compaction --now", 10, "compacted"},
			{"defrag", 10, ""},
		} {
			l.stdin = map[string]string{"user": "pw\n", "txn": "\n\n\n"}[strings.Fields(row.line)[0]]
			begin := time.Now()
			out, code := l.run(row.line)
			trips := int(time.Since(begin) / roundTrip)
			l.t.Logf("%4d round trips: %s", trips, row.line)
			hasFindings := row.line == "doctor" && code == cli.ExitFailed
			if code != 0 && !hasFindings || !strings.Contains(strings.Join(strings.Fields(out), " "), row.output) {
				l.t.Errorf("%s: exit code %d, and the output ends with %s", row.line, code, out[max(0, len(out)-400):])
			} else if trips > row.trips {
				l.t.Errorf("%s: %d round trips, want at most %d", row.line, trips, row.trips)
			}
			words := append(strings.Fields(row.line), "")
			tried[words[0]] = true
			tried[words[0]+" "+words[1]] = true
		}
		for _, top := range Commands() {
			for _, c := range append(top.Commands(), top) {
				if !tried[c.CommandPath()] && !slices.Contains(uncounted, top.Name()) {
					l.t.Errorf("the command %s has no row", c.CommandPath())
				}
			}
		}
	})
}

// dump returns the dump of a prefix.
func (l *lab) dump(prefix string) string {
	var out, errOut strings.Builder
	if code := l.runTo(&out, &errOut, "dump "+prefix); code != 0 {
		l.t.Fatal(errOut.String())
	}
	return out.String()
}

// TestRoundTripsOfCredentials checks the part of the command that reads users and roles. The rest needs TLS.
func TestRoundTripsOfCredentials(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.found("m1")
		u := l.nodes["m1"].Client().Users()
		a := userAccount{name: "shop", prefixes: []string{"/shop/"}}
		for i := range crowd {
			a.roles = append(a.roles, fmt.Sprintf("t%04d", i))
			must.Get(u.AddWithoutPassword(l.t.Context(), a.roles[i]))(l.t)
			must.Get(u.AddRole(l.t.Context(), a.roles[i]))(l.t)
		}
		l.want("role add shop", 0)
		l.want("user grant-role t0999 shop", 0)
		l.moveAway(roundTrip)
		c := must.Get(client.New([]string{"m1:2379"}, client.WithDialer(l.dialClient)))(l.t)
		defer c.Close()
		cn, begin := connection{commandTimeout: 5 * roundTrip}, time.Now()
		err := cn.series(l.t.Context(), new(cobra.Command), func(calls *calls) error { return a.plan(calls, c) })
		trips := time.Since(begin) / roundTrip
		if !strings.Contains(fmt.Sprint(err), `user "t0999" has it`) || trips > 30 {
			l.t.Errorf("%v after %d round trips", err, trips)
		}
	})
}

func TestDefaultTimeoutIsForOneCall(t *testing.T) {
	inLab(t, func(l *lab) {
		l.found("m1")
		l.moveAway(600 * time.Millisecond)
		const add = "tenant add shop --no-password --keys 1"
		begin := time.Now()
		if l.want(add, 0); time.Since(begin) < 6*time.Second {
			l.t.Errorf("the command took only %v", time.Since(begin))
		}
		l.want(add+" --command-timeout 5s", cli.ExitFailed, "deadline exceeded")
		l.env["ETCDCTL_COMMAND_TIMEOUT"] = "5s"
		l.want(add, cli.ExitFailed, "deadline exceeded")
		delete(l.env, "ETCDCTL_COMMAND_TIMEOUT")

		l.moveAway(time.Hour)
		begin = time.Now()
		if l.want(add, cli.ExitFailed); time.Since(begin) > 8*time.Second {
			l.t.Errorf("without a response, the command took %v", time.Since(begin))
		}
	})
}
