package doctor

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
)

func TestQuotaFindings(t *testing.T) {
	many := slices.Repeat([]*coorddpb.Quota{{Prefix: []byte("a/"), Keys: 1, MaxKeys: 1}}, 50)
	for _, c := range []struct {
		quotas []*coorddpb.Quota
		count  int
		want   string
	}{
		{[]*coorddpb.Quota{{Prefix: []byte("a/"), Keys: 79, MaxKeys: 100, Bytes: 1 << 30}}, 0, ""},
		{[]*coorddpb.Quota{{Prefix: []byte("-a b"), Keys: 80, MaxKeys: 100}}, 1, "quota set --keys 200 -- '-a b'"},
		{[]*coorddpb.Quota{{Prefix: []byte("a/"), Keys: 80, MaxKeys: 100, Bytes: 90, MaxBytes: 100}}, 1, "quota set --bytes 200 -- a/"},
		{many, namedQuotas + 1, "quota list"},
		{[]*coorddpb.Quota{{Prefix: []byte("a/"), MaxBytes: 900}, {Prefix: []byte("a/b"), MaxBytes: 900}, {Prefix: []byte("b"), MaxBytes: 100}}, 0, ""},
		{[]*coorddpb.Quota{{Prefix: []byte("a/"), MaxBytes: 900}, {Prefix: []byte("b"), MaxBytes: 101}}, 1, "quotas-exceed-store"},
	} {
		e := &exam{cluster: newCluster(&coorddpb.DescribeResponse{Quotas: c.quotas, Members: []*coorddpb.MemberDescription{
			{Report: &coorddpb.MemberReport{Space: &coorddpb.Space{QuotaBytes: 2000}}},
		}})}
		if e.quotas(); len(e.findings) != c.count || !strings.Contains(fmt.Sprint(e.findings), c.want) {
			t.Errorf("%v: %v", c.quotas[0], e.findings)
		}
	}
}
