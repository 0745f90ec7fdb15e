//go:build unix

package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/cluster/ask"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/probecases"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/internal/test/testport"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/recovery/rebuild"
	"github.com/coordd/coordd/secret"
	"github.com/coordd/coordd/wal"
)

// putFile writes a file, and creates its directory.
func putFile(t *testing.T, path, text string) {
	t.Helper()
	must.OK(t, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600))
}

// seenByCommand returns the settings that rebuild takes from a command line, and its warnings. The files of the
// packages are below root.
func seenByCommand(t *testing.T, root, line string) (c *embed.Config, warnings string, err error) {
	t.Helper()
	var o machineFlags
	o.settings.unit.root = root
	cmd, out := new(cobra.Command), new(strings.Builder)
	cmd.SetContext(t.Context())
	cmd.SetErr(out)
	o.register(cmd.Flags())
	cmd.Flags().String("secret-file", "", "")
	cmd.Flags().String("backup-url", "", "")
	must.OK(t, cmd.ParseFlags(strings.Fields(line)))
	if err = onlyMemberFlags(cmd, cmd.Flags().Args()); err == nil {
		c, err = o.load(cmd, cmd.Flags().Args())
	}
	return c, out.String(), err
}

// In each row, a member starts with args and variables. The command must then find its name, files and addresses.
func TestCommandsSeeWhatTheMemberSees(t *testing.T) {
	testenv.SkipLong(t)
	const (
		clients = " --listen-client-urls http://CLIENT --advertise-client-urls http://CLIENT"
		urls    = " --listen-peer-urls http://PEER --initial-advertise-peer-urls http://PEER" + clients
		flags   = "--name m1 --data-dir d --wal-dir w --backup-url archive" + urls
		inURLs  = " X_LISTEN_PEER_URLS=http://PEER X_LISTEN_CLIENT_URLS=http://CLIENT" +
			" X_ADVERTISE_CLIENT_URLS=http://CLIENT"
		inAll = "X_NAME=m1 X_DATA_DIR=d X_WAL_DIR=w X_BACKUP_URL=archive" + inURLs
		yaml  = "name: m1\ndata-dir: d\nwal-dir: w\nbackup-url: archive\n" +
			"listen-peer-urls: http://PEER\nlisten-client-urls: http://CLIENT"
	)
	own, etcds := strings.ReplaceAll(inAll, "X_", "COORDD_"), strings.ReplaceAll(inAll, "X_", "ETCD_")
	packaged := "COORDD_JOIN=PEER COORDD_EXPECT=1 COORDD_BACKUP_URL=archive" +
		strings.ReplaceAll(inURLs, "X_", "COORDD_")
	lines := func(words string) string { return strings.ReplaceAll(words, " ", "\n") }
	unitFile := must.Get(os.ReadFile("../../../tools/dist/files/coordd.service"))(t)
	ofUnit := string(regexp.MustCompile(`(?m)^Environment=(.*)`).FindSubmatch(unitFile)[1])
	ofUnit = strings.NewReplacer("%H", must.Value(os.Hostname()), "=/", "=ROOT/").Replace(ofUnit)
	secure := "--data-dir d --secret-file secret --join PEER --expect 1 " +
		"--listen-peer-urls https://PEER --listen-client-urls https://CLIENT"
	discovered := flags + " --discovery-endpoints SERVICE --discovery-token t"

	for name, row := range map[string]struct {
		args, variables string
		// file has the text for path, which is "f" by default.
		path, file string
		command    string
		// exported is set if the command has the variables, too, and elsewhere if it has another working directory.
		exported, elsewhere bool
		// lists is set if the settings list the members.
		lists bool
		warns bool
	}{
		"flags":             {args: flags, command: "-- " + flags},
		"pasted":            {args: flags, command: "-- /usr/bin/coordd " + flags},
		"pasted from image": {args: flags, command: "-- coordd /usr/local/bin/etcd " + flags[1:]},
		"default directory": {args: "--name m1" + urls, command: "-- --name m1" + urls},
		"COORDD_":           {variables: own, command: "--from-env", exported: true},
		"ETCD_":             {variables: etcds, command: "--from-env", exported: true},
		"environment file":  {variables: etcds, file: lines(etcds), command: "--env-file f"},
		"file and flags": {
			args:      "--data-dir d" + urls,
			variables: "ETCD_NAME=m1",
			file:      "ETCD_NAME=m1\nDAEMON_ARGS=\"--data-dir d" + urls + "\"",
			command:   "--env-file f -- --data-dir d" + urls,
		},
		"Debian's variable": {
			args:      "--data-dir d" + urls,
			variables: "ETCD_NAME=m1",
			file:      "ETCD_NAME=m1\nDAEMON_ARGS=\"--data-dir d" + urls + "\"",
			command:   "--env-file f",
			warns:     true,
		},
		"configuration file": {args: "--config-file f", file: yaml, command: "--config-file f"},
		"name from the host": {args: secure, command: "-- " + secure, lists: true},
		"discovery":          {args: discovered, command: "-- " + discovered, lists: true},
		"packages": {
			variables: ofUnit + " " + packaged,
			path:      "." + PackagedSettings,
			file:      lines(packaged),
			elsewhere: true,
			lists:     true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			root, service := t.TempDir(), ""
			t.Chdir(root)
			if strings.Contains(row.args, "SERVICE") {
				service = startDiscoveryService(t)
			}
			fill := strings.NewReplacer("//PEER", "//"+testport.Address(t), "//CLIENT", "//"+testport.Address(t),
				"SERVICE", service, "ROOT", root).Replace
			address := strings.TrimPrefix(fill("//PEER"), "//")
			complete := func(text string) string {
				return strings.NewReplacer("=PEER", "="+address, " PEER", " "+address).Replace(fill(text))
			}
			putFile(t, cmp.Or(row.path, "f"), complete(row.file))
			must.Get(secret.NewSecret("secret"))(t)
			must.OK(t, os.Mkdir("archive", 0o700))
			variables := strings.Fields(complete(row.variables))
			loaded := must.Get(embed.Load(strings.Fields(complete(row.args)), variables))(t)
			node := must.Get(embed.Start(testnode.Context(t), loaded.Config))(t)
			defer node.Close()
			must.OK(t, node.WaitReady(testnode.Context(t)))
			self := must.Get(node.Client().MemberList(testnode.Context(t)))(t).Members[0]
			must.OK(t, node.Close())

			// The member has not seen the variables that choose the tests, so the command must not warn of them.
			for _, v := range os.Environ() {
				if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "COORDD_") || strings.HasPrefix(name, "ETCD_") {
					t.Setenv(name, "") // restores it later
					must.OK(t, os.Unsetenv(name))
				}
			}
			for _, v := range variables {
				if name, value, _ := strings.Cut(v, "="); row.exported {
					t.Setenv(name, value)
				}
			}
			if row.elsewhere {
				t.Chdir(t.TempDir())
			}
			c, warnings, err := seenByCommand(t, root, complete(row.command))
			must.OK(t, err)
			m := must.Get(new(Settings).machineOf(t.Context(), c))(t)
			if m.Name != self.Name || !slices.Equal(m.PeerURLs, self.PeerURLs) || (warnings != "") != row.warns {
				t.Errorf("got %s at %v, want %s at %v; warnings: %s",
					m.Name, m.PeerURLs, self.Name, self.PeerURLs, warnings)
			}
			if _, err := os.Stat(m.Dir.Data()); err != nil || !wal.Exists(vfs.OS(), m.Dir.WALDir()) {
				t.Errorf("%s and %s lack the member's files", m.Dir.Data(), m.Dir.WALDir())
			}
			if loaded.Config.Archive.URL != "" {
				if got, _ := os.Stat(c.Archive.URL); !os.SameFile(got, must.Value(os.Stat(root+"/archive"))) {
					t.Errorf("the archive is %q", c.Archive.URL)
				}
			}
			if listed := slices.Contains(m.Addresses, ask.Address{URL: self.PeerURLs[0]}); listed != row.lists {
				t.Errorf("the settings list %v", m.Addresses)
			}
		})
	}
}

// The data file of a running member is locked, so a command without the settings asks at the default address.
func TestDefaultAddressIsThatOfAStart(t *testing.T) {
	t.Chdir(t.TempDir())
	must.Get(secret.NewSecret("secret"))(t)
	for _, flags := range []string{"--data-dir d", "--data-dir d --secret-file secret"} {
		c, _, err := seenByCommand(t, t.TempDir(), flags)
		must.OK(t, err)
		m := must.Get(new(Settings).machineOf(t.Context(), c))(t)
		want := must.Get(embed.Load(strings.Fields(flags), nil))(t).Config.AdvertisePeerURLs
		if len(m.PeerURLs) > 0 || !slices.Equal(m.DefaultPeerURLs, want) {
			t.Errorf("%s: got %v and the default %v, want only the default %v", flags, m.PeerURLs, m.DefaultPeerURLs, want)
		}
	}
}

// startDiscoveryService returns the endpoint of a service that expects one member with the token t.
func startDiscoveryService(t *testing.T) string {
	cfg := embed.NewTestConfig(t.TempDir())
	cfg.ListenClientURLs = []string{"http://" + testport.Address(t)}
	node := must.Get(embed.Start(t.Context(), cfg))(t)
	t.Cleanup(func() { node.Close() })
	must.Get(node.Client().Put(testnode.Context(t), "/_etcd/registry/t/_config/size", "1"))(t)
	return cfg.ListenClientURLs[0]
}

func TestSettingsThatTheCommandsCannotSee(t *testing.T) {
	const dir = "ETCD_DATA_DIR=/d\n"
	for _, row := range []struct{ file, command, refusal, warning string }{
		{`ETCD_DATA_DIR="$STORE/data"`, "", "--data-dir has $STORE,", "line 1 of f has a variable"},
		{dir + "ETCD_WAL_DIR=/w/${HOST}", "", "--wal-dir has ${HOST},", "line 2"},
		{dir + "COORDD_BACKUP_URL=/a/$(hostname)", "", "--backup-url has $(hostname),", "line 2"},
		{dir + "COORDD_BACKUP_DIR=/b/`hostname`", "", "--backup-dir has `,", "line 2"},
		{dir + "COORDD_JOIN=$A:2380", "", "--join has $A,", "line 2"},
		{dir + "ETCD_INITIAL_ADVERTISE_PEER_URLS=http://$IP:2380", "", "-peer-urls has $IP,", "line 2"},
		{"", "-- --data-dir $(DATA)", "--data-dir has $(DATA),", ""},
		{"ETCD_DATA_DIR=$STORE", "--data-dir /d", "", "line 1"},
		{"ETCD_DATA_DIR='$literal'", "", "", ""},
		{dir + "PASSWORD=a$b", "", "", "line 2"},
		{dir + `A='$b' "\$c" \$d e$`, "", "", ""},

		{dir + `DAEMON_ARGS="--initial-advertise-peer-urls http://10.0.0.1:2380"`, "", "", "taking the flags in DAEMON_ARGS"},
		{dir + `DAEMON_ARGS="--wal-dir $W"`, "", "--wal-dir has $W,", "taking the flags in DAEMON_ARGS"},
		{dir + `DAEMON_ARGS="--wal-dir '/w'"`, "", "", "taking the flags in DAEMON_ARGS"},
		{dir + `DAEMON_ARGS="--wal-dir '/w'"`, "-- --name m1", "", "taking the flags in DAEMON_ARGS"},
		{dir + `DAEMON_ARGS="--wal-dir '/w'"`, "-- --wal-dir /w", "", ""},
		{dir + `DAEMON_ARGS="--wal-dir /w"`, "-- --name m1", "", "taking the flags in DAEMON_ARGS"},
		{dir + `DAEMON_ARGS="--name 'm 1'"`, "", "", "taking the flags in DAEMON_ARGS"},
		{dir + `DAEMON_ARGS="--auto-compaction-retention='1h'"`, "", "", ""},
		{dir + `DAEMON_ARGS="--unknown"`, "", "", "DAEMON_ARGS has flags"},
		{dir + `DAEMON_ARGS="--wal-dir /w"`, "--wal-dir /w", "", ""},
		{dir + `DAEMON_ARGS="--log-level debug"`, "", "", ""},
		{dir + `DAEMON_ARGS=""`, "", "", ""},
		{dir + `OPTIONS="--wal-dir /w"`, "", "", "OPTIONS has flags"},
		{dir + `OPTIONS="-wal-dir /w"`, "", "", "OPTIONS has flags"},
		{dir + "LESS=-R\nNICE=-10\nOUTPUT=-", "", "", ""},

		{dir + "ETCD_WALDIR=/w", "", "", "unrecognized environment variable, environment-variable=ETCD_WALDIR"},
		{"ETCD_NAME=m1", "", "data directory is unknown", ""},
		{"ETCD_DATA_DIR=elsewhere", "", "", "working directory of the member"},
		{"ETCD_DATA_DIR=linked", "", "", "linked/member/wal is a symbolic link"},
		{"", "--config-file config --name m2", "", ""},
		{"", "-- ./linked --name m1", "no arguments", ""},
	} {
		t.Chdir(t.TempDir())
		putFile(t, "f", row.file)
		putFile(t, "config", "data-dir: /d")
		putFile(t, "$literal/member/LOCK", "")
		putFile(t, "linked/member/LOCK", "")
		must.OK(t, os.Symlink("/wal", "linked/member/wal"))
		_, warnings, err := seenByCommand(t, t.TempDir(), "--env-file f "+row.command)
		if (err != nil) != (row.refusal != "") || !strings.Contains(fmt.Sprint(err), row.refusal) {
			t.Errorf("%q with %q: got %v, want the refusal %q", row.file, row.command, err, row.refusal)
		}
		if (warnings != "") != (row.warning != "") || !strings.Contains(warnings, row.warning) {
			t.Errorf("%q with %q: got %q, want the warning %q", row.file, row.command, warnings, row.warning)
		}
	}
}

func TestVariableInBackupsDoesNotStopRebuildFromFile(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, variable := range []string{"COORDD_BACKUP_DIR", "COORDD_BACKUP_URL"} {
		putFile(t, "f", "ETCD_DATA_DIR=d\n"+variable+"=$BASE/backups")
		for use, refused := range map[string]bool{"": true, "archive": true, "snapshot": true, "backup.db": false} {
			cmd, out := NewRebuild(&Settings{OutputFlags: &cli.OutputFlags{Format: "simple"}}), new(strings.Builder)
			cmd.SetOut(out)
			cmd.SetErr(out)
			// The missing --on ends the command after it has read the settings.
			cmd.SetArgs([]string{"--env-file", "f", "--yes", "--use", use})
			err := cmd.ExecuteContext(t.Context())
			if strings.Contains(fmt.Sprint(err), "has $BASE") != refused || !refused && !strings.Contains(out.String(), "has $BASE") {
				t.Errorf("%s with --use %q: got %v and the output %q", variable, use, err, out)
			}
		}
	}
}

func TestQuotesInDebiansVariable(t *testing.T) {
	t.Chdir(t.TempDir())
	for text, want := range map[string]string{
		`"--wal-dir '/a b' --name m1"`:  "/a b",
		`'--wal-dir="/a b"/c'`:          "/a b/c",
		`'--wal-dir /a\ b'`:             "/a b",
		`'--wal-dir "/a\"b"'`:           `/a"b`,
		`"--wal-dir \"/it's\""`:         "/it's",
		`"--cert-file '' --wal-dir /w"`: "/w",
	} {
		putFile(t, "f", "ETCD_DATA_DIR=/d\nDAEMON_ARGS="+text)
		c, _, err := seenByCommand(t, t.TempDir(), "--env-file f")
		must.OK(t, err)
		if c.WALDir != want {
			t.Errorf("with %s, the WAL is in %q, want %q", text, c.WALDir, want)
		}
	}
}

func TestKeyFileInDebiansVariable(t *testing.T) {
	t.Chdir(t.TempDir())
	putFile(t, "f", "ETCD_DATA_DIR=/d\nCOORDD_BACKUP_URL=/a\nDAEMON_ARGS=\"--backup-identity-file /key\"")
	c, _, err := seenByCommand(t, t.TempDir(), "--env-file f")
	must.OK(t, err)
	if c.Archive.IdentityFile != "/key" {
		t.Errorf("the identity file is %q", c.Archive.IdentityFile)
	}
}

func TestUnitOfThePackages(t *testing.T) {
	u := unit{root: t.TempDir()}
	shipped := must.Get(os.ReadFile("../../../tools/dist/files/coordd.env"))(t)
	putFile(t, u.envFile(), string(shipped))
	if c, err := u.member(t.Context()); c != nil || err != nil {
		t.Errorf("the unchanged file gives a member, or the error %v", err)
	}
	putFile(t, u.envFile(), "COORDD_CONFIG_FILE="+u.root+"/config")
	putFile(t, u.root+"/config", "name: m1\ndata-dir: /d")
	if c := must.Get(u.member(t.Context()))(t); c.Name != "m1" || c.Dir != "/d" {
		t.Errorf("with a configuration file, got %s in %s", c.Name, c.Dir)
	}
	for text, warns := range map[string]bool{"ReadWritePaths=/d": false, "Environment=COORDD_WAL_DIR=/w": true} {
		putFile(t, u.root+"/etc/systemd/system/coordd.service.d/override.conf", "[Service]\n"+text)
		_, warnings, err := seenByCommand(t, u.root, "")
		if err != nil || (warnings != "") != warns {
			t.Errorf("with %s, got %v and the warnings %q", text, err, warnings)
		}
	}
}

func TestMembersVariablesForABucket(t *testing.T) {
	shell := map[string]string{
		"HTTPS_PROXY": "shell", "no_proxy": "*", "AWS_SESSION_TOKEN": "shell", "AWS_REGION": "shell", "LANG": "shell",
	}
	for _, name := range append([]string{"SSL_CERT_FILE", "AWS_SECRET_ACCESS_KEY"}, proxyVariables...) {
		t.Setenv(name, "")
	}
	for name, value := range shell {
		t.Setenv(name, value)
	}
	own := []string{"https_proxy=own", "SSL_CERT_FILE=own", "AWS_SECRET_ACCESS_KEY=own", "LANG=own"}
	invocation{environ: own}.exportForBucket()
	for name, want := range map[string]string{
		"https_proxy": "own", "SSL_CERT_FILE": "own", "AWS_SECRET_ACCESS_KEY": "own",
		"HTTPS_PROXY": "", "no_proxy": "", "AWS_SESSION_TOKEN": "", "AWS_REGION": "shell", "LANG": "shell",
	} {
		if got := os.Getenv(name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
}

func TestFindPeerPorts(t *testing.T) {
	// Two clusters share a host.
	members := map[string]string{"https://new:2380": "https://new:2379", "https://new:3380": "https://new:3379"}
	m := rebuild.Machine{
		PeerURLs:  []string{"https://own:3380"},
		Addresses: []ask.Address{{URL: "https://old:2380"}, {URL: "unix://socket"}},
		Network: probecases.Running(func(_ context.Context, url string) (*peerpb.InfoResponse, error) {
			if members[url] == "" {
				return nil, errors.New("down")
			}
			self := &rpcpb.Member{ID: 1, PeerURLs: []string{url}, ClientURLs: []string{members[url]}}
			return &peerpb.InfoResponse{MemberId: 1, Members: []*rpcpb.Member{self}}, nil
		}),
	}
	for endpoint, want := range map[string]string{
		"https://new:2379": "https://new:2380",
		"new":              "https://new:2380",
		"new:3379":         "https://new:3380",
		"new:4379":         "",
		"other:2379":       "",
		"unix://new:2379":  "",
	} {
		if got := strings.Join(findPeerPorts(t.Context(), m, []string{endpoint}), ","); got != want {
			t.Errorf("%s: got %q, want %q", endpoint, got, want)
		}
	}
}
