package commands

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/embed"
	"go.etcd.io/etcd/api/v3/version"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// normalizer replaces what differs between two runs of the same commands on new clusters.
type normalizer struct {
	ids    map[uint64]string // names for ids; those that are not of the cluster are numbered in the order of their appearance
	others int               // number of these ids
	texts  []replacement     // names for the URLs and names of the members
}

// replacement replaces matches of a pattern.
type replacement struct {
	pattern *regexp.Regexp
	with    string
}

// newNormalizer returns a normalizer for the outputs of commands on a cluster with these members.
func newNormalizer(cluster *clientv3.MemberListResponse) *normalizer {
	n := &normalizer{ids: map[uint64]string{cluster.Header.ClusterId: "CLUSTER"}}
	// The patch releases of etcd have the same API, so the one in go.mod may be newer than the one that coordd reports.
	n.texts = append(n.texts, replacement{regexp.MustCompile(`\b` + regexp.QuoteMeta(version.Version) + `\b`), embed.APIVersion})
	for _, m := range cluster.Members {
		n.ids[m.ID] = "MEMBER"
		n.texts = append(n.texts,
			replacement{regexp.MustCompile(regexp.QuoteMeta(m.ClientURLs[0]) + `\b`), "CLIENT-URL"},
			replacement{regexp.MustCompile(regexp.QuoteMeta(m.PeerURLs[0]) + `\b`), "PEER-URL"},
			replacement{regexp.MustCompile(`\b` + m.Name + `\b`), "NAME"},
		)
	}
	return n
}

// place is a place of ids in the output.
type place struct {
	pattern *regexp.Regexp // its first group is the id
	base    int            // 0 means hexadecimal after the flag --hex, and otherwise decimal
}

// places are all places of ids. Ids have any number of digits, and there may be no letter among those of
// hexadecimal ids. Some commands print spaces in front of short ids.
var places = []place{
	{regexp.MustCompile(`(?i)"(?:cluster_?id|member_?id|leader|id|lease)":(-?\d+)`), 10},       // json
	{regexp.MustCompile(`(?i)"(?:cluster_?id|member_?id|leader|id|lease)":"([0-9a-f]+)"`), 16}, // json --hex
	{regexp.MustCompile(`"(?:ClusterID|MemberID|ID|Lease)" : ([0-9a-f]+)`), 0},                 // fields
	{regexp.MustCompile(`"Leader" : (\d+)`), 10},                                               // fields
	{regexp.MustCompile(`\b(?:lease|Member|cluster)( +[0-9a-f]+)\b`), 16},
	{regexp.MustCompile(`^Leadership transferred from ([0-9a-f]+) to`), 16},
	{regexp.MustCompile(`^Leadership transferred from .* to ([0-9a-f]+)`), 16},
	{regexp.MustCompile(`^found 1 leases\n([0-9a-f]+)`), 16},
	{regexp.MustCompile(`\b(?:jobs|scheduler)/([0-9a-f]+)`), 16},               // keys of locks and elections
	{regexp.MustCompile(`(?m)^(?:│ )?([0-9a-f]+)(?:,| │) (?:un)?started`), 16}, // member list
	{regexp.MustCompile(`CLIENT-URL(?:,| │) ([0-9a-f]+)(?:,| │) 3\.`), 16},     // endpoint status
}

// volatile are numbers that depend on the time and on other work of the cluster.
var volatile = []replacement{
	{regexp.MustCompile(`(took(?: =)?) [0-9a-zµ.]+`), "$1 TIME"},
	{regexp.MustCompile(`("[Tt]ook"\s?:\s?)(?:"[^"]+"|[0-9a-zµ.]+)`), `${1}TIME`},
	{regexp.MustCompile(`("[Hh]ash" ?: ?)\d+`), "${1}HASH"},
	{regexp.MustCompile(`(?m)^((?:│ )?CLIENT-URL(?:,| │)) \d+(,| │)`), "$1 HASH$2"},
	{regexp.MustCompile(`(?i)("(?:raft_?(?:term|index|appliedindex)|db_?size_?(?:inuse)?)"\s?:\s?)\d+`), "${1}N"},
	{regexp.MustCompile(`\b\d+(\.\d+)? [kM]?B\b`), "SIZE"},
	{regexp.MustCompile(`\b\d+%`), "N%"},
	{regexp.MustCompile(`(?:true|false)([ ,│]+)(true|false)([ ,│]+)\d+([ ,│]+)\d+([ ,│]+)\d+`), "LEADER$1$2${3}TERM${4}INDEX${5}INDEX"},
	{regexp.MustCompile(`\b\d[0-9mµ.]*s │`), "TIME │"},
	{regexp.MustCompile(`remaining\(\d+s\)`), "remaining(Ns)"},
	{regexp.MustCompile(`("TTL" : |"ttl":)\d+`), "${1}N"},
}

// tableSpace matches what depends on the width of the columns of a table.
var tableSpace = regexp.MustCompile(` +|─+`)

// normalize returns the output of a command in the form in which it can be compared.
func (n *normalizer) normalize(t *testing.T, command, out string) string {
	t.Helper()
	if strings.Contains(command, "-w protobuf") && out != "" {
		out = decode(t, command, out)
	}
	if strings.Contains(out, "│") {
		out = tableSpace.ReplaceAllStringFunc(out, func(s string) string { return string([]rune(s)[0]) })
	}
	for _, r := range n.texts {
		out = r.pattern.ReplaceAllString(out, r.with)
	}
	base := 10
	if strings.Contains(command, "--hex") {
		base = 16
	}
	for _, p := range places {
		out = n.name(p.pattern, cmp.Or(p.base, base), out)
	}
	for _, r := range volatile {
		out = r.pattern.ReplaceAllString(out, r.with)
	}
	return out
}

// name replaces the ids in the first group of a pattern with their names. It does not replace zeros and
// numbers of another base.
func (n *normalizer) name(pattern *regexp.Regexp, base int, out string) string {
	var b strings.Builder
	end := 0
	for _, at := range pattern.FindAllStringSubmatchIndex(out, -1) {
		text := strings.TrimLeft(out[at[2]:at[3]], " ")
		id, err := strconv.ParseUint(text, base, 64)
		if signed, e := strconv.ParseInt(text, base, 64); e == nil { // etcdctl prints some messages as messages of another type
			id, err = uint64(signed), nil
		}
		if err != nil || id == 0 {
			continue
		}
		if n.ids[id] == "" {
			n.others++
			n.ids[id] = fmt.Sprintf("ID-%d", n.others)
		}
		b.WriteString(out[end:at[2]])
		if text != out[at[2]:at[3]] {
			b.WriteString(" ")
		}
		b.WriteString(n.ids[id])
		end = at[3]
	}
	return b.String() + out[end:]
}

// messages are the types of the protobuf output of commands.
var messages = map[string]proto.Message{
	"etcdctl get":                    &rpcpb.RangeResponse{},
	"etcdctl put":                    &rpcpb.PutResponse{},
	"etcdctl del":                    &rpcpb.DeleteRangeResponse{},
	"etcdctl txn":                    &rpcpb.TxnResponse{},
	"etcdctl compaction":             &rpcpb.CompactionResponse{},
	"etcdctl lease grant":            &rpcpb.LeaseGrantResponse{},
	"etcdctl lease revoke":           &rpcpb.LeaseRevokeResponse{},
	"etcdctl lease timetolive":       &rpcpb.LeaseTimeToLiveResponse{},
	"etcdctl lease list":             &rpcpb.LeaseLeasesResponse{},
	"etcdctl lease keep-alive":       &rpcpb.LeaseKeepAliveResponse{},
	"etcdctl member list":            &rpcpb.MemberListResponse{},
	"etcdctl member add":             &rpcpb.MemberAddResponse{},
	"etcdctl member update":          &rpcpb.MemberUpdateResponse{},
	"etcdctl member remove":          &rpcpb.MemberRemoveResponse{},
	"etcdctl alarm list":             &rpcpb.AlarmResponse{},
	"etcdctl alarm disarm":           &rpcpb.AlarmResponse{},
	"etcdctl move-leader":            &rpcpb.MoveLeaderResponse{},
	"etcdctl auth status":            &rpcpb.AuthStatusResponse{},
	"etcdctl role add":               &rpcpb.AuthRoleAddResponse{},
	"etcdctl role get":               &rpcpb.AuthRoleGetResponse{},
	"etcdctl role list":              &rpcpb.AuthRoleListResponse{},
	"etcdctl role grant-permission":  &rpcpb.AuthRoleGrantPermissionResponse{},
	"etcdctl role revoke-permission": &rpcpb.AuthRoleRevokePermissionResponse{},
	"etcdctl role delete":            &rpcpb.AuthRoleDeleteResponse{},
	"etcdctl user add":               &rpcpb.AuthUserAddResponse{},
	"etcdctl user get":               &rpcpb.AuthUserGetResponse{},
	"etcdctl user list":              &rpcpb.AuthUserListResponse{},
	"etcdctl user passwd":            &rpcpb.AuthUserChangePasswordResponse{},
	"etcdctl user grant-role":        &rpcpb.AuthUserGrantRoleResponse{},
	"etcdctl user revoke-role":       &rpcpb.AuthUserRevokeRoleResponse{},
	"etcdctl user delete":            &rpcpb.AuthUserDeleteResponse{},
	"etcdctl downgrade":              &rpcpb.DowngradeResponse{},
}

// quoted matches the numbers that protojson writes as strings.
var quoted = regexp.MustCompile(`"(\d+)"`)

// decode returns the protobuf output of a command as JSON.
func decode(t *testing.T, command, out string) string {
	t.Helper()
	command = command[strings.LastIndex(command, "etcdctl "):] // the last program
	for prefix, kind := range messages {
		if !strings.HasPrefix(command, prefix+" ") {
			continue
		}
		m := kind.ProtoReflect().New().Interface()
		if err := proto.Unmarshal([]byte(out), m); err != nil {
			return fmt.Sprintf("not a %T: %v: %q", m, err, out)
		}
		b, err := protojson.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		var fields map[string]any // protojson adds random spaces
		if err := json.Unmarshal(b, &fields); err != nil {
			t.Fatal(err)
		}
		if h, ok := fields["header"].(map[string]any); ok {
			delete(h, "leaderId") // etcdctl copies fields that it does not know
		}
		if b, err = json.Marshal(fields); err != nil {
			t.Fatal(err)
		}
		return fmt.Sprintf("%T %s\n", m, quoted.ReplaceAll(b, []byte("$1")))
	}
	t.Fatalf("add the message of this command to the test: %s", command)
	return ""
}
