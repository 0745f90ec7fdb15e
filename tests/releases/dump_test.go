package releases

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// dumpKind describes a dump of all keys that a user can read at an endpoint.
type dumpKind struct {
	name, user string
	// namespace is that of the proxy through which the dump is made. It is empty for a dump at the member.
	namespace string
}

var (
	wholeDump     = dumpKind{"whole", "root", ""}
	partialDump   = dumpKind{"partial", "app", ""}
	namespaceDump = dumpKind{"namespace", "root", "shop/"}
)

// dumpedKeys need each notation of a dump. The user app may not read the last one.
var dumpedKeys = map[string]string{
	"binary \x00\xff":  "\x00\x1b\xff",
	"empty":            "",
	"shop/# = |":       " \"quoted\" ",
	"shop/caf\u00e9":   "\U0001f600",
	"shop/lines":       "first\n\n  indented\ntrailing space \nWindows\r\nno line break",
	"shop/plain":       "two words",
	"z, only for root": "end of dump\n",
}

// valuesOf returns the keys without a lease that a user of addUsers may read, with their values, as sorted lines.
func valuesOf(t *testing.T, user, endpoint string) (lines []string) {
	t.Helper()
	end := "z"
	if user == "root" {
		end = "\x00"
	}
	for _, kv := range must.Get(connect(t, nil, user, endpoint).Get(t.Context(), "\x00", clientv3.WithRange(end)))(t).Kvs {
		if kv.Lease == 0 {
			lines = append(lines, fmt.Sprintf("%q=%q", kv.Key, kv.Value))
		}
	}
	return lines
}

// memberWith starts a member of a program with keys and with the users of addUsers.
func memberWith(t *testing.T, program string, keys map[string]string) *cluster.Member {
	m := cluster.NewMember(t, "m", "--bcrypt-cost=4")
	m.Use(program)
	m.Restart(t)
	c := connect(t, nil, "", m.ClientURL)
	for key, value := range keys {
		must.Get(c.Put(t.Context(), key, value))(t)
	}
	addUsers(t, c)
	return m
}

// endpoint returns the endpoint of a member for this kind of dump. It starts a proxy of a program if that is needed.
func (k dumpKind) endpoint(t *testing.T, program string, m *cluster.Member) string {
	if k.namespace == "" {
		return m.ClientURL
	}
	address := fmt.Sprint("127.0.0.1:", cluster.FreePorts(t, 1)[0])
	proxy := exec.CommandContext(t.Context(), program, "grpc-proxy", "start",
		"--listen-addr", address, "--endpoints", m.ClientURL, "--namespace", k.namespace)
	must.OK(t, proxy.Start())
	t.Cleanup(func() { _ = proxy.Wait() }) // it was killed
	connect(t, nil, k.user, address)       // the login waits until the proxy serves
	return address
}

// as returns the arguments with which a command logs in at an endpoint.
func as(user, endpoint string, command ...string) []string {
	return append(command, "--user", user+":"+password, "--endpoints", endpoint, "--dial-timeout=1m", "--command-timeout=1m")
}

// writeDumps fills a folder with each kind of dump, and with the keys that the release has answered to the same user.
func (r *release) writeDumps(t *testing.T, dir string) {
	program := r.program(t)
	m := memberWith(t, program, dumpedKeys)
	values := map[string][]string{}
	for _, k := range []dumpKind{wholeDump, partialDump, namespaceDump} {
		endpoint := k.endpoint(t, program, m)
		values[k.name] = valuesOf(t, k.user, endpoint)
		must.OK(t, os.WriteFile(filepath.Join(dir, k.name), []byte(run(t, program, as(k.user, endpoint, "dump", "")...)), 0o600))
	}
	must.OK(t, os.WriteFile(filepath.Join(dir, answersFile), must.Get(json.Marshal(values))(t), 0o600))
}

// The dumps of a release load whole, and still limit what --delete-extra deletes.
func TestOldDumps(t *testing.T) {
	t.Parallel()
	for _, r := range since("0.8.0") {
		t.Run(r.number, func(t *testing.T) { oldDumpsLoad(t, r) })
	}
}

func oldDumpsLoad(t *testing.T, r *release) {
	dir, current := t.TempDir(), cluster.Program(t)
	if name := r.number + "-dumps"; *rewrite {
		r.writeDumps(t, dir)
		store(t, name, dir)
	} else {
		unpack(t, name, dir)
	}
	var want map[string][]string
	must.OK(t, json.Unmarshal(must.Get(os.ReadFile(filepath.Join(dir, answersFile)))(t), &want))

	// loaded returns a member into which root has loaded a dump. Each dump covers the extra key "shop/extra", but only
	// the whole one covers "zone".
	loaded := func(t *testing.T, k dumpKind) *cluster.Member {
		m, file := memberWith(t, current, map[string]string{"shop/extra": "", "zone": ""}), filepath.Join(dir, k.name)
		endpoint := k.endpoint(t, current, m)
		run(t, current, as("root", endpoint, "load", file, "--delete-extra", "--yes")...)
		wantSame(t, valuesOf(t, k.user, endpoint), want[k.name])
		// People compare a new dump with one in git, so the text must stay the same, too.
		if again, old := run(t, current, as(k.user, endpoint, "dump", "")...), must.Get(os.ReadFile(file))(t); again != string(old) {
			t.Errorf("the new dump is\n%s\nbut the old one is\n%s", again, old)
		}
		return m
	}
	wantExtraKey := func(t *testing.T, m *cluster.Member) {
		t.Helper()
		if must.Get(connect(t, nil, "root", m.ClientURL).Get(t.Context(), "zone"))(t).Count != 1 {
			t.Error("a key that the dump does not cover was deleted")
		}
	}
	t.Run(wholeDump.name, func(t *testing.T) { loaded(t, wholeDump) })
	t.Run(partialDump.name, func(t *testing.T) { wantExtraKey(t, loaded(t, partialDump)) })
	t.Run(namespaceDump.name, func(t *testing.T) {
		m := loaded(t, namespaceDump)
		load := as("root", m.ClientURL, "load", filepath.Join(dir, namespaceDump.name), "--delete-extra", "--yes")
		if got := cluster.Run(t, limit, load...); got.Code == 0 || !strings.Contains(got.Stderr, "--dest-prefix") {
			t.Errorf("a load outside the namespace: %+v", got)
		}
		wantExtraKey(t, m)
	})
}
