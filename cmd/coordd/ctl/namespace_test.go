package ctl

import (
	"context"
	"net"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/namespace"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/proxy"
)

// behindProxy starts a gRPC proxy, and returns a function that runs a command through it and returns all its output. The
// endpoint member:1 bypasses the proxy. A silent proxy announces nothing, like that of release 0.7.0.
func (tl *tool) behindProxy(prefix string, silent bool, more ...client.Option) func(line string) (string, int) {
	cfg := proxy.Config{Endpoints: []string{"member:1"}, Namespace: prefix, Client: []client.Option{client.WithDialer(tl.dial)}}
	cfg.Client = append(cfg.Client, more...)
	if silent {
		dropHeader := func(ctx context.Context, method string, req, resp any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, _ ...grpc.CallOption) error {
			return invoke(ctx, method, req, resp, conn)
		}
		cfg.Namespace = ""
		cfg.Client = append(cfg.Client, client.WithGRPC(grpc.WithChainUnaryInterceptor(dropHeader)))
		if prefix != "" {
			cfg.Client = append(cfg.Client, namespace.Option(prefix))
		}
	}
	p, err := proxy.New(cfg)
	must.OK(tl.t, err)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must.OK(tl.t, err)
	served := make(chan error, 1)
	go func() { served <- p.Serve(ln) }()
	tl.t.Cleanup(func() {
		p.Close(tl.t.Context())
		must.OK(tl.t, <-served)
	})
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		if address == "member:1" {
			return tl.dial(ctx, network, address)
		}
		return new(net.Dialer).DialContext(ctx, "tcp", ln.Addr().String())
	}
	return func(line string) (string, int) {
		out, errOut, code := tl.runWith(testnode.Context(tl.t), dial, strings.Fields(line)...)
		return out + errOut, code
	}
}

// Commands that compare a client's keys with a snapshot, another client or a role use the same names, or refuse.
func TestNamesBehindProxy(t *testing.T) {
	testenv.SkipLong(t)
	const hidden = "does not report its namespace"
	for name, c := range map[string]struct {
		prefix string
		silent bool
	}{
		"plain":            {"", false},
		"namespace":        {"shop/", false},
		"silent plain":     {"", true},
		"silent namespace": {"shop/", true},
	} {
		t.Run(name, func(t *testing.T) {
			tl := newTool(t)
			run := tl.behindProxy(c.prefix, c.silent)
			direct := func(lines ...string) {
				t.Helper()
				for _, line := range lines {
					if out, code := run(line + " --endpoints member:1"); code != 0 {
						t.Fatalf("%s: %s", line, out)
					}
				}
			}
			refused := c.silent && c.prefix != ""
			check := func(line string, succeeds bool, part string) string {
				t.Helper()
				if refused {
					succeeds, part = false, hidden
				}
				out, code := run(line)
				if (code == 0) != succeeds || !strings.Contains(out, part) {
					t.Errorf("%s: exit %d, want %q in: %s", line, code, part, out)
				}
				return out
			}
			own, file := c.prefix+"c/", filepath.Join(tl.dir, "backup.db")
			direct("put c/host outside", "put "+own+"host db", "put "+own+"mode fast", "snapshot save "+file, "put "+own+"mode mistake")

			if out := check("revert c/ --prefix --yes --from-snapshot "+file, true, "c/mode"); strings.Contains(out, "another cluster") {
				t.Errorf("the snapshot is of this cluster: %s", out)
			}
			if out, code := run("make-mirror member:1 --prefix c/ --dest-prefix " + own + "copy/"); code == 0 || !strings.Contains(out, "overlap in one cluster") {
				t.Errorf("with the copy in the source: exit %d: %s", code, out)
			}
			if out, _ := run("make-mirror proxy:1 --endpoints proxy:1 --prefix c/"); !strings.Contains(out, "overlap in one cluster") {
				t.Errorf("with the proxy on both sides: %s", out)
			}
			want := "db\nfast\n"
			if refused {
				want = "db\nmistake\n"
			}
			if got, _ := run("get c/ --prefix --print-value-only"); got != want {
				t.Errorf("values %q, want %q", got, want)
			}

			direct("user add root:r", "user grant-role root root", "user add u:p", "role add u", "user grant-role u u",
				"role grant-permission u read --prefix "+own+"m", "auth enable")
			check("ls c/ --user u:p", true, "mode")
			check("dump c/ --user u:p", true, "fast")
		})
	}
}

// Roles only narrow the keys that a command touches, so an unknown namespace is no reason to refuse it.
func TestPartialRightsInUnknownNamespace(t *testing.T) {
	tl := newTool(t)
	run := tl.behindProxy("shop/", true)
	check := func(line string, parts ...string) {
		t.Helper()
		out, code := run(line)
		if code != 0 {
			t.Fatalf("%s: exit %d: %s", line, code, out)
		}
		for _, part := range parts {
			if !strings.Contains(out, part) {
				t.Errorf("%s: want %q in: %s", line, part, out)
			}
		}
	}
	for _, line := range []string{
		"put c/more outside", "put shop/c/host db", "put shop/c/mode fast", "put shop/c/more extra",
		"user add root:r", "user grant-role root root", "user add u:p", "role add u", "user grant-role u u",
		"role grant-permission u readwrite --prefix c/m", "role grant-permission u readwrite --prefix shop/c/m", "auth enable",
	} {
		check(line + " --endpoints member:1")
	}
	const warning = "Warning: a proxy does not report its namespace"
	check("ls c/ --user u:p", "mode", warning)
	check("dump c/ --user u:p", "fast", `only range "c/m" "c/n"`, warning)
	tl.stdin = "coordd dump v1 prefix c/\nc/mode = slow\nend of dump\n"
	check("load - --yes --delete-extra --user u:p", warning)
	if got, _ := run("get a z --print-value-only --user root:r --endpoints member:1"); got != "outside\ndb\nslow\n" {
		t.Errorf("the cluster has the values %q", got)
	}
}

func TestLoadInAnotherNamespace(t *testing.T) {
	tl := newTool(t)
	plain, shop, other := tl.behindProxy("", false), tl.behindProxy("shop/", false), tl.behindProxy("other/", false)
	check := func(run func(string) (string, int), line string, want int, part string) string {
		t.Helper()
		out, code := run(line)
		if code != want || !strings.Contains(out, part) {
			t.Fatalf("%s: exit %d, want %d and %q in: %s", line, code, want, part, out)
		}
		return out
	}
	const load, mark = "load - --yes --delete-extra", "# coordd namespace \"shop/\"\n"
	check(plain, "put c/b outside", 0, "OK")
	check(shop, "put c/a 1", 0, "OK")
	tl.stdin = check(shop, "dump c/", 0, "coordd dump v1 prefix c/\n"+mark+"c/a = 1\n")
	check(plain, load+" --endpoints member:1", 1, "--dest-prefix=shop/c/")
	check(plain, load, 1, "the endpoint has none")
	check(tl.behindProxy("", true), load, 1, "the endpoint has none")
	check(other, "put c/old 1", 0, "OK")
	check(other, load, 0, `Warning: the dump is of the namespace "shop/", and the load changes the namespace "other/"`)
	check(other, "dump c/", 0, "\"other/\"\nc/a = 1\nend")
	check(tl.behindProxy("hidden/", true), load, 0, "the endpoint reports none")
	check(plain, "get hidden/c/a", 0, "1")
	check(shop, "put c/extra 1", 0, "OK")
	check(plain, load+" --dest-prefix shop/c/", 0, "Changed 1 key")
	if out := check(shop, load, 0, ""); strings.Contains(out, "Warning") {
		t.Errorf("in the namespace of the dump: %s", out)
	}
	tl.stdin = strings.Replace(tl.stdin, mark, "", 1)
	check(shop, "put c/extra 1", 0, "OK")
	check(shop, load, 0, "the file names none")
	tl.stdin = check(plain, "dump c/", 0, "coordd dump v1 prefix c/\nc/b = outside\nend of dump\n")
	check(shop, load, 0, "the file names none")
	check(shop, "dump c/", 0, mark+"c/b = outside\nend")

	// A comment that only begins like the mark is none.
	for _, comment := range []string{"is shop", `"shop`, `"shop/" had these keys`} {
		tl.stdin = "coordd dump v1 prefix c/\n# coordd namespace " + comment + "\nc/b = outside\nend of dump\n"
		check(plain, load, 0, "No key to change")
	}

	// The advised flag also works for a namespace that does not end with a separator.
	tl.stdin = "coordd dump v1 prefix \"\"\n# coordd namespace \"team\"\n/a = 1\nend of dump\n"
	check(plain, load, 1, "add --dest-prefix=team.")
	check(plain, load+" --dest-prefix=team", 0, "create  team/a")
}

// A gateway may pass on only the calls for keys.
func TestDumpAndLoadWithoutAuthStatus(t *testing.T) {
	tl := newTool(t)
	refuse := func(
		ctx context.Context, method string, req, resp any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
		opts ...grpc.CallOption,
	) error {
		if strings.HasSuffix(method, "/AuthStatus") {
			return status.Error(codes.Unknown, "no route")
		}
		return invoke(ctx, method, req, resp, conn, opts...)
	}
	run := tl.behindProxy("", false, client.WithGRPC(grpc.WithChainUnaryInterceptor(refuse)))
	tl.stdin = "coordd dump v1 prefix c/\n# coordd namespace \"shop/\"\nc/a = 1\nend of dump\n"
	for _, line := range []string{"load - --yes --delete-extra", "dump c/"} {
		if out, code := run(line); code != 0 || !strings.Contains(out, "c/a") || !strings.Contains(out, "no route") {
			t.Errorf("%s: exit %d: %s", line, code, out)
		}
	}
}

// Each command that an error advises to a tenant works for that tenant, at a member and in a namespace.
func TestAdviceWorksForTenant(t *testing.T) {
	testenv.SkipLong(t)
	quoted := regexp.MustCompile("`([^`]+)`")
	arguments := map[string]string{"lease grant": " 600"}
	for _, prefix := range []string{"", "/tenants/"} {
		tl := newTool(t)
		run := tl.behindProxy(prefix, false)
		own := strings.TrimPrefix("/tenants/alice/", prefix)
		works := func(line string) {
			t.Helper()
			out, code := run(line)
			if code != 0 {
				t.Fatalf("in %q, %s: exit %d: %s", prefix, line, code, out)
			}
		}
		const alice = " --user alice:p"
		works("user add root:p")
		works("auth enable")
		works("tenant add alice:p --keys 1 --leases 1 --user root:p --endpoints member:1")
		works("put " + own + "a 1" + alice)
		// The advice for the missing lease grants the only one that the tenant may have.
		for _, line := range []string{
			"get bob/k", "put " + own + "b 1", "lease revoke 1234", "lease grant 600", "get " + own + " --rev 999",
		} {
			out, code := run(line + alice)
			if code == 0 {
				t.Fatalf("%s has succeeded", line)
			}
			for _, advised := range quoted.FindAllStringSubmatch(out, -1) {
				works(advised[1] + arguments[advised[1]] + alice)
			}
		}
	}
}

func TestErrorSaysWhereDoctorWorks(t *testing.T) {
	// The login fails, as it does without a leader.
	full := func(
		ctx context.Context, method string, req, resp any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
		opts ...grpc.CallOption,
	) error {
		if strings.HasSuffix(method, "/Authenticate") {
			return grpcerr.ToStatus(errs.ErrNoSpace)
		}
		return invoke(ctx, method, req, resp, conn, opts...)
	}
	for prefix, want := range map[string]bool{"": false, "shop/": true} {
		run := newTool(t).behindProxy(prefix, false, client.WithGRPC(grpc.WithChainUnaryInterceptor(full)))
		out, _ := run("put k v --user u:p --dial-timeout 1m")
		if !strings.Contains(out, "`doctor`") || strings.Contains(out, "client URL of a member") != want {
			t.Errorf("in %q: %s", prefix, out)
		}
	}
}
