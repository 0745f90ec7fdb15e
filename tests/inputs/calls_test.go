package inputs

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

// call is a call of etcdctl. $C stands for the port of the server.
type call struct {
	args, env []string
	stdin     string
}

func (d dice) key() string {
	return d.pick("a", "a", "a/1", "a/2", "b", "b c", "ä", "k=v", "it's", "a:b", "\xff", "")
}

func (d dice) value() string {
	return d.pick("1", "2", "x y", "", `{"a":"it's"}`, `x="y`, "`q`", "l1\nl2", `a\b`, "#")
}

// some returns a few of the given flags, each with one of its values after the equals sign.
func (d dice) some(flags ...string) (args []string) {
	for _, f := range flags {
		switch name, values, ok := strings.Cut(f, "="); {
		case !d.oneIn(2 + len(flags)/3):
		case !ok:
			args = append(args, "--"+name+d.pick("", "", "="+d.boolean(d.oneIn(2))))
		default:
			args = append(args, "--"+name+"="+d.pick(strings.Split(values, "|")...))
		}
	}
	return args
}

// keys returns the arguments for a key or a range.
func (d dice) keys() []string {
	return [][]string{{d.key()}, {d.key(), d.key()}, {d.key(), ""}, {d.key(), "--prefix"}, {"--from-key", d.key()}}[d.IntN(5)]
}

// operation returns a get, put or del.
func (d dice) operation() []string {
	switch n := d.IntN(10); {
	case n < 4:
		return append([]string{d.pick("put", "pu"), d.key(), d.value()}, d.some("prev-kv", "lease=0|00|+0|0|1F", "ignore-lease=false|false|true")...)
	case n < 5:
		return slices.Concat([]string{"del", "--range"}, d.keys(), d.some("prev-kv"))
	}
	return slices.Concat([]string{d.pick("get", "g")}, d.keys(), d.some("keys-only", "limit=0|1|0x2|-1", "rev=0|-1|2|99999",
		"order=|ASCEND|descend", "sort-by=|KEY|create|Modify", "consistency=l|s", "stream", "max-mod-rev=-1|0|20", "min-create-rev=-1|5", "print-value-only"))
}

// txn returns the input of txn.
func (d dice) txn() string {
	quote := func(s string, other ...string) string {
		q := d.pick(append(other, `"`)...)
		if q == `"` || s == "" || strings.ContainsAny(s, q+" \n\xff") {
			return strconv.Quote(s)
		}
		return q + s + q
	}
	var lines []string
	for range d.IntN(3) {
		lines = append(lines, fmt.Sprintf(d.pick("%s(%s) %s %s", " %s( %s)\t%s  %s "), d.pick("c", "create", "m", "mod", "ver", "version", "val", "value"),
			quote(d.key(), "`"), d.pick("=", "!=", "<", ">"), quote(d.pick("0", "1", "+2", "010"), "`")))
	}
	for range 2 {
		lines = append(lines, d.pick("", " "))
		for range d.IntN(3) {
			words := slices.DeleteFunc(d.operation(), func(w string) bool { return strings.HasPrefix(w, "--print") })
			if words[0] == "del" && (words[2] == "" || words[2] == "\xff" || words[2] == "--from-key") {
				continue // the range may have no end, see docs/differences.md
			}
			for i, w := range words {
				words[i] = quote(w, "", "", "'")
			}
			lines = append(lines, strings.Join(words, d.pick(" ", "\t", "  ")))
		}
	}
	return strings.Join(append(lines, "", ""), d.pick("\n", "\r\n"))
}

// rights returns a call about users or roles.
func (d dice) rights() []string {
	user, role := d.pick("u", "u:p", "a:b:c", "ü x"), d.pick("r", "r", "r", "s:t")
	all := [][]string{
		{"user", "add", user, d.pick("--no-password", "--new-user-password=p:w", "--interactive=false")},
		{"user", d.pick("get", "del", "delete"), user},
		{"user", "get", user, "--detail"},
		{"user", "passwd", user, "--interactive=false"},
		{"user", d.pick("grant-role", "grant", "revoke-role"), user, role},
		{d.pick("user", "role", "lease", "alarm"), "list"},
		{"role", d.pick("add", "get"), role},
		append([]string{"role", "grant-permission", "r", d.pick("read", "WRITE", "ReadWrite")}, d.keys()...),
		append([]string{"role", "grant", "r", "readwrite"}, d.keys()...),
		append([]string{"role", "revoke-permission", role}, d.keys()...),
	}
	return all[d.IntN(len(all))]
}

func (d dice) call() call {
	c := call{stdin: d.pick("pw\n", "pw", " pw \r\n")}
	shared := d.some("dial-timeout=0|0s|1m", "keepalive-time=0|1s", "keepalive-timeout=0|1m", "insecure-transport=true|1",
		"max-request-bytes=0|100000", "max-recv-bytes=0|1000000", "user=|u:p", "password=", "discovery-srv=")
	switch n := d.IntN(10); {
	case n < 5:
		c.args = d.operation()
		shared = append(shared, d.some("hex=true|false", "write-out=simple|json|fields")...)
	case n < 7:
		c.args, c.stdin = append([]string{"txn"}, d.some("interactive")...), d.txn()
	default:
		c.args = d.rights()
	}
	if !slices.ContainsFunc(shared, func(f string) bool { return strings.HasPrefix(f, "--dial") }) {
		shared = append(shared, "--dial-timeout=90s")
	}
	for _, f := range append(shared, "--command-timeout=90s", "--endpoints="+d.pick("127.0.0.1:$C", "http://127.0.0.1:$C/", ":$C", "http://127.0.0.1:$C/v3",
		" 127.0.0.1:$C , http://localhost:$C", "127.0.0.1:$C,", `"127.0.0.1:$C"`, "HTTP://127.0.0.1:$C")) {
		switch name, value, _ := strings.Cut(f, "="); d.IntN(3) {
		case 0:
			c.env = append(c.env, "ETCDCTL_"+strings.ToUpper(strings.ReplaceAll(name[2:], "-", "_"))+"="+value)
		case 1:
			c.args = append([]string{f}, c.args...)
		default:
			c.args = append(c.args, f)
		}
	}
	return c
}

// side is a server with its etcdctl.
type side struct {
	etcdctl, port string
	client        *clientv3.Client
}

func newSide(t *testing.T, server, etcdctl string) side {
	m := cluster.NewMember(t, "m", "--unsafe-no-fsync", "--bcrypt-cost=4")
	m.Use(server)
	must.OK(t, m.Start())
	must.OK(t, m.WaitReady(limit))
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{m.ClientURL}, Logger: zap.NewNop()})
	must.OK(t, err)
	t.Cleanup(func() { _ = c.Close() })
	_, err = c.RoleAdd(t.Context(), "r")
	must.OK(t, err)
	return side{etcdctl, m.ClientURL[strings.LastIndex(m.ClientURL, ":")+1:], c}
}

var (
	ids     = regexp.MustCompile(`"(cluster_id|member_id|raft_term|ClusterID|MemberID|RaftTerm)" ?: ?\w+`)
	logLine = regexp.MustCompile(`(?m)^{.*\n`)
)

// run returns the output of a call without ids, and its error output if it fails.
func (s side) run(t *testing.T, c call) (out, failure string) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, s.etcdctl, c.args...)
	cmd.Env = append([]string{"LANG=C"}, c.env...)
	for _, list := range [][]string{cmd.Args, cmd.Env} {
		for i := range list {
			list[i] = strings.ReplaceAll(list[i], "$C", s.port)
		}
	}
	var stderr strings.Builder
	cmd.Stdin, cmd.Stderr = strings.NewReader(c.stdin), &stderr
	b, err := cmd.Output()
	if err != nil {
		failure = logLine.ReplaceAllString(stderr.String(), "") + err.Error()
	}
	return ids.ReplaceAllString(string(b), "$1"), failure
}

// state returns the keys, the users, and the permissions of the role r. Then it revokes one of two permissions that
// begin at the same key, because etcd would store the next grant of it twice. See docs/differences.md.
func (s side) state(t *testing.T) string {
	keys, err := s.client.Get(t.Context(), "", clientv3.WithPrefix())
	must.OK(t, err)
	users, err := s.client.UserList(t.Context())
	must.OK(t, err)
	role, err := s.client.RoleGet(t.Context(), "r")
	must.OK(t, err)
	slices.SortFunc(role.Perm, func(a, b *authpb.Permission) int {
		return cmp.Or(bytes.Compare(a.Key, b.Key), bytes.Compare(a.RangeEnd, b.RangeEnd))
	})
	for i, p := range role.Perm {
		if i > 0 && bytes.Equal(p.Key, role.Perm[i-1].Key) {
			_, err := s.client.RoleRevokePermission(t.Context(), "r", string(p.Key), string(p.RangeEnd))
			must.OK(t, err)
		}
	}
	return fmt.Sprintln(keys.Header.Revision, keys.Kvs, users.Users, role.Perm)
}

func TestCalls(t *testing.T) {
	testenv.SkipLong(t)
	d, link := newDice(t), filepath.Join(t.TempDir(), "etcdctl")
	must.OK(t, os.Symlink(cluster.Program(t), link))
	etcd := newSide(t, testenv.Etcd(t, "3.7", "etcd"), testenv.Etcd(t, "3.7", "etcdctl"))
	coordd := newSide(t, cluster.Program(t), link)
	calls, accepted := 150**rounds, 0
	for range calls {
		c := d.call()
		want, wantFailure := etcd.run(t, c)
		if wantFailure == "" {
			accepted++
		} else if !strings.HasPrefix(wantFailure, "Error: etcdserver: ") {
			continue
		}
		got, failure := coordd.run(t, c)
		refusedEarlier := wantFailure != "" && strings.HasSuffix(failure, "exit status 128") // by the check of the arguments
		if (got != want || failure != wantFailure) && !refusedEarlier {
			t.Errorf("%q\netcd:   %q %q\ncoordd: %q %q", c, want, wantFailure, got, failure)
		}
		if got, want := coordd.state(t), etcd.state(t); got != want {
			t.Fatalf("after %q\netcd:   %scoordd: %s", c, want, got)
		}
	}
	if accepted < calls/3 {
		t.Errorf("etcd accepts only %d of %d calls", accepted, calls)
	}
}
