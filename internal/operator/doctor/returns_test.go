package doctor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/rpcpb"
)

func TestReturnedMember(t *testing.T) {
	e := &exam{cluster: newCluster(&coorddpb.DescribeResponse{Members: []*coorddpb.MemberDescription{
		{Member: &rpcpb.Member{ID: 1}}, {Member: &rpcpb.Member{ID: 2}, Report: &coorddpb.MemberReport{}},
		{Member: &rpcpb.Member{ID: 3}, Report: &coorddpb.MemberReport{DamagedFiles: []string{"/my wal/*.damaged", "/data/member/snap/*.damaged"}}},
	}})}
	e.returns()
	want := "find '/my wal' /data/member/snap -maxdepth 1 -name '*.damaged'"
	if len(e.findings) != 1 || e.findings[0].Severity != Advice || !strings.Contains(fmt.Sprint(e.findings), want) {
		t.Errorf("got %v, want advice with %s", e.findings, want)
	}
}
