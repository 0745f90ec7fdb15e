package ctl

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// want runs a command whose arguments are separated by bars. It checks the exit code, and a text on either stream.
func (tl *tool) want(args string, code int, text string) string {
	tl.t.Helper()
	words := append(strings.Split(args, "|"), "--command-timeout=1 min")
	stdout, stderr, got := tl.run(tl.t.Context(), "", words...)
	if got != code || !strings.Contains(stdout+stderr, text) {
		tl.t.Errorf("%s: want exit code %d and %q, got %d:\n%s%s", args, code, text, got, stdout, stderr)
	}
	return stdout + stderr
}

func TestValuesAsTyped(t *testing.T) {
	tl := newTool(t)
	t.Setenv("HOME", tl.dir)
	tl.want("put|a|b|--endpoints=HTTP://:1/v3|--max-request-bytes=1MiB", 0, "OK")
	for _, command := range []string{"endpoint|status", "endpoint|hashkv", "defrag", "snapshot|save|~/first.db"} {
		tl.want(command+"|--endpoints=:1/v3", 0, "")
	}
	tl.want("get|a|--endpoints=a:1;b:1", cli.ExitArguments, "commas")
	tl.want("get|a|--rev=2\r", 0, "a\nb\n")
	for _, args := range []string{"get|a|--rev=09", "get|a|--limit=010", "revert|a|--rev=010|--yes"} {
		tl.want(args, cli.ExitArguments, "leading zero")
	}
	tl.want("lease|grant|1m", 0, "TTL(60s)")
	tl.want("lease|grant|060", 0, "TTL(60s)")
	tl.want("compaction|1,000", cli.ExitArguments, "separators")
	tl.want("snapshot|save|~/s.db", 0, "saved at "+filepath.Join(tl.dir, "s.db"))
	tl.want("revert|a|--from-snapshot=~/s.db|--dry-run", 0, "No key to change")
	tl.want("snapshot|restore|~/s.db|--data-dir=~/restored", 0, filepath.Join(tl.dir, "restored"))
	tl.env["COORDD_DIAL_TIMEOUT"] = "5"
	tl.want("get|a", cli.ExitArguments, "as in 5s")
}

// Scripts for release 0.3 may have these arguments.
func TestDoubtfulValuesKeepTheirMeaning(t *testing.T) {
	tl := newTool(t)
	t.Chdir(tl.dir)
	for _, name := range []string{`backup "daily"`, " a", "b\r"} {
		tl.want("snapshot|save|"+name, 0, "begins or ends with")
		if out := tl.want("snapshot|status|"+name, 0, ""); strings.Contains(out, "Warning") {
			t.Errorf("a file that exists: %s", out)
		}
	}
	tl.want("snapshot|restore| a|--bump-revision=18446744073709551615|--help", 0, "Usage")
	// A member would refuse this directory, unless it exists.
	tl.want("snapshot|restore| a|--data-dir=new ", cli.ExitArguments, "begins or ends with")
	must.OK(t, os.Mkdir("new ", 0o700))
	tl.want("snapshot|restore| a|--data-dir=new ", 0, "")
	_, err := os.Stat("new /member")
	must.OK(t, err)
}

func TestDecimalIDs(t *testing.T) {
	tl := newTool(t)
	for _, id := range []int64{0x10, 10, 0x7000000000000001} {
		_, err := services.NewLeaseClient(tl.node.Conn()).LeaseGrant(t.Context(), &rpcpb.LeaseGrantRequest{ID: id, TTL: 600})
		must.OK(t, err)
	}
	tl.want("lease|timetolive|10", 0, "lease 0000000000000010 granted") // hexadecimal, if it can be
	tl.want("lease|timetolive|0xa", 0, "lease 000000000000000a granted")
	tl.want("put|k|v|--lease=8070450532247928833", 0, "OK")
	if out, _, _ := tl.run(t.Context(), "lease(k) = 8070450532247928833\n\n\n\n", "txn"); !strings.Contains(out, "SUCCESS") {
		t.Errorf("txn: %s", out)
	}
	tl.want("lease|revoke|8070450532247928833", 0, "lease 7000000000000001 revoked")
	tl.want("lease|revoke|8.07e+18", cli.ExitArguments, "bad lease ID")

	list, err := tl.node.Client().MemberList(t.Context())
	must.OK(t, err)
	id := list.Members[0].ID
	tl.want(fmt.Sprint("member|update|", id, "|--peer-urls=http://a:1"), 0, fmt.Sprintf("%x updated", id))
	if out, _, _ := tl.run(t.Context(), "", "member", "remove", "--if-exists", fmt.Sprint(id)); strings.Contains(out, "has no member") {
		t.Errorf("the only member: %s", out)
	}
}

func TestRoundedIDs(t *testing.T) {
	tl := newTool(t)
	const neighbour int64 = 7587869753155763000 // also what jq prints for 7587869753155763213
	grant := &rpcpb.LeaseGrantRequest{ID: neighbour, TTL: 600}
	_, err := services.NewLeaseClient(tl.node.Conn()).LeaseGrant(t.Context(), grant)
	must.OK(t, err)
	tl.want(fmt.Sprint("lease|revoke|", neighbour), cli.ExitArguments, fmt.Sprintf("write %x if", neighbour))
	tl.want(fmt.Sprint("put|k|v|--lease=", neighbour), cli.ExitArguments, "rounded")
	_, out, code := tl.run(t.Context(), fmt.Sprintf("lease(k) = %d\n\n\n\n", neighbour), "txn")
	if code == 0 || !strings.Contains(out, "rounded") {
		t.Errorf("txn: exit code %d: %s", code, out)
	}
	tl.want(fmt.Sprintf("lease|revoke|%x", neighbour), 0, "revoked")

	list, err := tl.node.Client().MemberList(t.Context())
	must.OK(t, err)
	id := list.Members[0].ID
	if rounded := strconv.FormatFloat(float64(id), 'f', -1, 64); rounded != fmt.Sprint(id) {
		for _, remove := range []string{"member|remove|", "member|remove|--if-exists|"} {
			tl.want(remove+rounded, cli.ExitArguments, fmt.Sprintf("rounded the id %x", id))
		}
	}
	members := []*rpcpb.Member{{ID: 7587869753155763213}}
	if refuseRounded(fmt.Sprint(neighbour), members) == nil || refuseRounded("7587869753155764000", members) != nil {
		t.Error("only the rounded id of a member is an error")
	}
}

func TestInputsAreNotOverwritten(t *testing.T) {
	tl := newTool(t)
	t.Chdir(tl.dir)
	tl.want("snapshot|save|s.db", 0, "saved")
	tl.want("snapshot|restore|s.db|--data-dir=stopped|--wal-dir=wal", 0, "Restored")
	must.OK(t, os.Symlink("s.db", "link.db"))
	segments, err := filepath.Glob("wal/*.wal")
	must.OK(t, err)
	before, err := os.ReadFile("s.db")
	must.OK(t, err)
	for _, args := range []string{
		"convert|s.db|./s.db", "convert|s.db|link.db", "convert|link.db|s.db", "save|data/member/snap/db",
		"convert|stopped|stopped/member/snap/db|--wal-dir=wal", "convert|stopped|" + segments[0] + "|--wal-dir=wal",
	} {
		tl.want("snapshot|"+args+"|--for-etcd=3.6", cli.ExitArguments, "would destroy")
	}
	if after, err := os.ReadFile("s.db"); err != nil || !bytes.Equal(before, after) {
		t.Errorf("the snapshot has changed: %v", err)
	}
	for range 2 { // an earlier output is no input
		tl.want("snapshot|convert|s.db|etcd.db|--for-etcd=3.6", 0, "saved")
		tl.want("snapshot|save|data/member/snap/backup.db", 0, "saved")
	}
}

func TestHintsAfterEmptyResults(t *testing.T) {
	testenv.SkipLong(t)
	tl := newTool(t)
	tl.want("put|app/a|good", 0, "OK") // revision 2
	tl.want("put|app/a|bad", 0, "OK")
	tl.want("put|other|x", 0, "OK")
	for _, command := range []string{"get", "del", "history", "revert|--rev=2|--yes"} {
		tl.want(command+"|app/*", 0, "write: app/ --prefix")
		tl.want(command+"|app/*|--prefix", 0, "write: app/ --prefix")
		tl.want(command+"|app/", 0, "add --prefix")
	}
	tl.want("history|app", 0, "add --prefix")
	tl.want("revert|app/|--prefix|--rev=3|--yes", 0, "before it:\n  coordd revert app/ --command-timeout=1m0s --prefix --rev=2\n")
	for args, whole := range map[string]string{
		"get|missing": "", "get|app/|--from-key|--limit=1": "app/a\nbad\n", "del|none/|--prefix": "0\n",
		"revert|app/a|--rev=4|--yes": "No key to change for the state of revision 4.\n",
	} {
		if got := tl.want(args, 0, ""); got != whole {
			t.Errorf("%s: got %q", args, got)
		}
	}
}

func TestRevertMarksLocks(t *testing.T) {
	tl := newTool(t)
	lease, err := tl.node.Client().Grant(t.Context(), 600)
	must.OK(t, err)
	key := fmt.Sprintf("app/lock/%x", lease.ID)
	for key, value := range map[string]string{key: "", "app/leased": "data"} {
		_, err = tl.node.Client().Put(t.Context(), key, value, client.WithLease(client.LeaseID(lease.ID)))
		must.OK(t, err)
	}
	const revert = "revert|app/|--prefix|--rev=1|--include-locks|--dry-run"
	out := tl.want(revert, 0, "delete  "+key+"  (part of a lock or an election)\n")
	if !strings.Contains(out, "delete  app/leased\n") || !strings.Contains(out, "include 1 key of locks or elections") {
		t.Errorf("got %s", out)
	}
	if out := tl.want(revert+"|-wjson", 0, `"lock":true`); strings.Count(out, `"lock":true`) != 1 {
		t.Errorf("got %s", out)
	}
}

func TestEtcdctlRefusesOctal(t *testing.T) {
	root := Etcdctl("3.7.0")
	get, _, err := root.Find([]string{"get"})
	must.OK(t, err)
	for _, flag := range []string{"--rev=010", "--max-recv-bytes=010"} {
		if err := get.ParseFlags([]string{flag}); err == nil || !strings.Contains(err.Error(), "leading zero") {
			t.Errorf("%s: %v", flag, err)
		}
	}
}

// An unset variable in a script does not select all keys.
func TestEmptyPrefixIsRefused(t *testing.T) {
	tl := newTool(t)
	tl.want("put|a|1", 0, "OK")
	tl.want("put|b|1", 0, "OK")
	tl.want("role|add|r", 0, "created")
	tl.want("del||--prefix", cli.ExitArguments, "--from-key ''")
	tl.want("revert||--prefix|--rev=1|--yes", cli.ExitArguments, "--all")
	tl.want("role|grant-permission|r|read||--prefix", cli.ExitArguments, "--from-key ''")

	tl.want("role|grant-permission|r|read||--from-key", 0, "updated")
	tl.want("revert|a|--all|--rev=2|--yes", cli.ExitArguments, "no key with --all")
	tl.want("revert|--all|--rev=2|--dry-run", 0, "coordd revert --all --command-timeout=1m0s --rev=2 --unchanged-since=3")
	tl.want("revert|--all|--rev=2|--yes", 0, "Reverted 1 key")
	tl.want("del||--from-key", 0, "1\n")
	tl.want("revert||--prefix|--only-missing|--rev=3|--yes", 0, "Reverted 2 keys")
}

func TestFlagsWithoutEffectAreRefused(t *testing.T) {
	tl := newTool(t)
	t.Chdir(tl.dir)
	tl.want("snapshot|save|s.db", 0, "saved")
	for _, args := range []string{
		"lock|--linger=1s|m", "elect|--listen|--ttl=5|e", "watch|-i|--prefix", "watch|-i|k",
		"locks|--forget|--limit=1|j", "doctor|--data-dir=data|--service-prefix=p", "check|data|s.db|--wal-dir=w",
		"backup|verify|a|--latest|--rev=2", "backup|open|s.db|--identity-file=i",
	} {
		_, out, code := tl.run(t.Context(), "", strings.Split(args, "|")...)
		if code != cli.ExitArguments || !strings.Contains(out, "no effect") {
			t.Errorf("%s: exit code %d: %s", args, code, out)
		}
	}
}
