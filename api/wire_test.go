package api_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// additions are the fields that coordd adds to messages of the v3 API.
var additions = []string{
	"coordd.auth.User 20000 since uint64 single",
	"coordd.request.RequestHeader 20002 by_member bool single",
	"coordd.member.ClusterVersionSetRequest 20000 revision int64 single",
	"coordd.member.ClusterVersionSetRequest 20001 successor bool single",
	"coordd.member.ClusterVersionSetRequest 20002 origin uint64 single",
	"coordd.rpc.Member 100 isReplica bool single",
	"coordd.rpc.MemberAddRequest 100 isReplica bool single",
	"coordd.rpc.StatusResponse 100 isReplica bool single",
	"coordd.rpc.PutRequest 100 ttl_seconds int64 single",
	"coordd.rpc.LeaseGrantRequest 100 name string single",
	"coordd.rpc.LeaseTimeToLiveRequest 100 with_name bool single",
	"coordd.rpc.LeaseTimeToLiveResponse 100 name string single",
	"coordd.rpc.WatchCreateRequest 100 expired bool single",
	"coordd.rpc.WatchCreateRequest 101 tail int64 single",
	"coordd.kv.Event 100 expired bool single",
	"coordd.lease.Lease 100 name string single",
	"coordd.lease.Lease 101 implicit bool single",
	"coordd.lease.Lease 102 owner string single",
	"coordd.auth.User 20001 max_leases int64 single",
	"coordd.auth.User 20002 generation string single",
	"coordd.rpc.LeaseTimeToLiveRequest 101 with_owner bool single",
	"coordd.rpc.LeaseTimeToLiveResponse 101 owner string single",
	"coordd.rpc.LeaseLeasesRequest 100 with_owner bool single",
	"coordd.rpc.LeaseStatus 100 owner string single",
	"coordd.request.InternalRaftRequest 20020 owner_set coordd.native.SetOwnerRequest single",
	"coordd.request.InternalRaftRequest 20021 generation_begin coordd.request.BeginGenerationRequest single",
	"coordd.request.InternalRaftRequest 20022 generation_revoke coordd.native.RevokeGenerationRequest single",
	"coordd.lock.LockRequest 100 try bool single",
	"coordd.lock.LockRequest 101 shared bool single",
	"coordd.lock.LockRequest 102 limit int64 single",
	"coordd.lock.LockRequest 103 lock_delay_ms int64 single",
	"coordd.lock.LockRequest 104 ttl int64 single",
	"coordd.lock.LockRequest 105 condition_key bytes single",
	"coordd.lock.LockRequest 106 condition_mod_revision int64 single",
	"coordd.lock.LockResponse 100 lease int64 single",
	"coordd.lock.LockResponse 101 fencing_token int64 single",
	"coordd.lock.LockResponse 102 remaining_ttl_ms int64 single",
	"coordd.lock.LockResponse 103 acquired bool single",
	"coordd.lock.UnlockRequest 100 fencing_token int64 single",
	"coordd.lock.UnlockRequest 101 lease int64 single",
	"coordd.election.CampaignRequest 100 ttl int64 single",
	"coordd.election.CampaignRequest 101 try bool single",
	"coordd.election.CampaignResponse 100 remaining_ttl_ms int64 single",
	"coordd.request.RequestHeader 20003 write coordd.native.WriteID single",
	"coordd.request.RequestHeader 20004 key coordd.request.IdempotencyKey single",
	"coordd.request.RequestHeader 20005 room uint64 single",
	"coordd.request.IdempotencyKey 1 name bytes single",
	"coordd.request.IdempotencyKey 2 request bytes single",
	"coordd.request.InternalRaftRequest 20002 epoch_end coordd.request.EpochEndRequest single",
	"coordd.request.InternalRaftRequest 20003 unix_ms int64 single",
	"coordd.request.InternalRaftRequest 20004 quota_set coordd.native.SetQuotaRequest single",
	"coordd.request.InternalRaftRequest 20005 quota_delete coordd.native.DeleteQuotaRequest single",
	"coordd.request.InternalRaftRequest 20006 quota_count coordd.request.QuotaCountRequest single",
	"coordd.request.InternalRaftRequest 20010 lease_expiry coordd.request.LeaseExpiryRequest single",
	"coordd.request.LeaseExpiryRequest 1 ids sfixed64 repeated",
	"coordd.request.BeginGenerationRequest 1 user string single",
	"coordd.request.BeginGenerationRequest 2 generation string single",
	"coordd.request.QuotaCount 1 prefix bytes single",
	"coordd.request.QuotaCount 2 since int64 single",
	"coordd.request.QuotaCount 3 base int64 single",
	"coordd.request.QuotaCountRequest 1 compacted int64 single",
	"coordd.request.QuotaCountRequest 2 counts coordd.request.QuotaCount repeated",
	"coordd.request.EpochEndRequest 1 epoch uint64 single",
	"coordd.request.DivergenceRequest 1 member fixed64 single",
	"coordd.request.DivergenceRequest 2 since uint64 single",
	"coordd.request.DivergenceRequest 3 until uint64 single",
	"coordd.request.DivergenceRequest 4 repaired bool single",
	"coordd.request.DivergenceRequest 5 answers coordd.request.DivergenceAnswer repeated",
	"coordd.request.DivergenceAnswer 1 member fixed64 single",
	"coordd.request.DivergenceAnswer 2 sum fixed32 single",
	"coordd.request.InternalRaftRequest 20000 window_end coordd.request.WindowEndRequest single",
	"coordd.request.InternalRaftRequest 20001 divergence coordd.request.DivergenceRequest single",
	"coordd.request.WindowEndRequest -",
	"coordd.request.RequestHeader 20000 lease_term uint64 single",
	"coordd.request.RequestHeader 20001 proposer fixed64 single",
}

// readLines returns the lines of a file without empty lines and comments.
func readLines(t testing.TB, path string) []string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var lines []string
	for line := range strings.Lines(string(data)) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			lines = append(lines, line)
		}
	}
	return lines
}

// describeMessage returns the description of a message in the form of testdata/messages.txt.
func describeMessage(md protoreflect.MessageDescriptor) []string {
	if md.Fields().Len() == 0 {
		return []string{fmt.Sprintf("%s -", md.FullName())}
	}
	var lines []string
	for i := range md.Fields().Len() {
		fd := md.Fields().Get(i)
		typ := fd.Kind().String()
		switch {
		case fd.Message() != nil:
			typ = string(fd.Message().FullName())
		case fd.Enum() != nil:
			typ = string(fd.Enum().FullName())
		}
		label := "single"
		switch {
		case fd.IsList():
			label = "repeated"
		case fd.ContainingOneof() != nil:
			label = "oneof:" + string(fd.ContainingOneof().Name())
		}
		lines = append(lines, fmt.Sprintf("%s %d %s %s %s", md.FullName(), fd.Number(), fd.Name(), typ, label))
	}
	return lines
}

// describeEnum returns the description of an enum in the form of testdata/messages.txt.
func describeEnum(ed protoreflect.EnumDescriptor) string {
	line := "enum " + string(ed.FullName())
	for i := range ed.Values().Len() {
		v := ed.Values().Get(i)
		line += fmt.Sprintf(" %s=%d", v.Name(), v.Number())
	}
	return line
}

// TestFields compares every message and enum of the v3 API with the table of their fields.
func TestFields(t *testing.T) {
	want := append(readLines(t, "testdata/messages.txt"), additions...)
	// This message is empty in etcd, and has an addition.
	want = slices.DeleteFunc(want, func(line string) bool { return line == "coordd.rpc.LeaseLeasesRequest -" })
	ours := map[string]bool{"coordd.native": true, "coordd.peer": true}
	var got []string
	for _, mt := range allMessages() {
		md := mt.Descriptor()
		if ours[string(md.ParentFile().Package())] {
			continue
		}
		got = append(got, describeMessage(md)...)
	}
	protoregistry.GlobalTypes.RangeEnums(func(et protoreflect.EnumType) bool {
		ed := et.Descriptor()
		if pkg := string(ed.ParentFile().Package()); strings.HasPrefix(pkg, "coordd.") && !ours[pkg] {
			got = append(got, describeEnum(ed))
		}
		return true
	})
	slices.Sort(want)
	slices.Sort(got)
	for _, line := range got {
		if _, ok := slices.BinarySearch(want, line); !ok {
			t.Errorf("not in the table: %s", line)
		}
	}
	for _, line := range want {
		if _, ok := slices.BinarySearch(got, line); !ok {
			t.Errorf("only in the table: %s", line)
		}
	}
	if len(got) < 300 {
		t.Errorf("only %d fields were compared", len(got))
	}
}

// TestRegistryNames checks that the API can be used in a program together with etcd's modules: no
// registered file or name may belong to etcd.
func TestRegistryNames(t *testing.T) {
	files := 0
	protoregistry.GlobalFiles.RangeFiles(func(fd protoreflect.FileDescriptor) bool {
		pkg := string(fd.Package())
		if strings.HasPrefix(fd.Path(), "google/") || strings.HasPrefix(pkg, "google.") || strings.HasPrefix(pkg, "grpc.") {
			return true
		}
		files++
		if !strings.HasPrefix(fd.Path(), "coordd/") || !strings.HasPrefix(pkg, "coordd.") {
			t.Errorf("file %q of package %q is registered under a foreign name", fd.Path(), pkg)
		}
		return true
	})
	if files < 15 {
		t.Errorf("only %d files of ours are registered", files)
	}
}
