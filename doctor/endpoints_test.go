package doctor

import (
	"crypto/x509"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
)

// seenBy returns the description of n healthy voters by one of them, after some changes.
func seenBy(id uint64, n int, changes ...func(*coorddpb.DescribeResponse)) *coorddpb.DescribeResponse {
	d := healthy(n)
	d.Header.MemberId = id
	for _, m := range d.Members {
		m.Member.ClientURLs = []string{"http://" + m.Member.Name}
	}
	for _, change := range changes {
		change(d)
	}
	return d
}

func TestSummaryJudgesEndpoints(t *testing.T) {
	type description = coorddpb.DescribeResponse
	foreign := func(d *description) { d.Header.ClusterId = 8 }
	ahead := func(d *description) {
		for _, s := range newCluster(d).self.Report.Samples {
			s.Revision = 9000
			s.AppliedIndex = 9000
		}
	}
	quarantined := func(d *description) { newCluster(d).self.Report.Aside = "another one serves" }
	clone := func(d *description) { newCluster(d).self.Report.OriginalUrl = "http://m3:2380" }
	alone := func(d *description) {
		for _, m := range d.Members {
			if m.Report.Leader = 0; m.Member.ID != d.Header.MemberId {
				m.Report = nil
			}
		}
	}
	m3Down := func(d *description) { d.Members[2].Report = nil }
	balanced := func(d *description) {
		for _, m := range d.Members {
			m.Member.ClientURLs = []string{"http://x"}
		}
	}
	refusal := errors.New(errs.NotReady + "it is starting")

	for name, c := range map[string]struct {
		first           *description
		x               Answer
		member, trouble string
		degradedBy      string
		urgent          string
		m3              string
	}{
		"member": {first: seenBy(1, 3), x: Answer{Description: seenBy(2, 3)}, member: "m2"},
		"quarantined cluster": {
			first:      seenBy(1, 3),
			x:          Answer{Description: seenBy(1, 1, foreign, quarantined, ahead)},
			trouble:    "stands aside",
			degradedBy: "stands-aside",
		},
		"quarantined cluster, and no leader": {
			first:      seenBy(1, 3, alone),
			x:          Answer{Description: seenBy(1, 1, foreign, quarantined, ahead)},
			trouble:    "stands aside",
			degradedBy: "stands-aside",
			m3:         "does not answer",
		},
		"quarantined member": {
			first:      seenBy(1, 3, m3Down),
			x:          Answer{Description: seenBy(3, 3, alone, quarantined, ahead)},
			member:     "m3",
			trouble:    "stands aside",
			degradedBy: "stands-aside",
			m3:         "stands aside",
		},
		"clone of a member that is down": {
			first:      seenBy(1, 3, m3Down),
			x:          Answer{Description: seenBy(3, 3, alone, quarantined, clone, ahead)},
			trouble:    "stands aside",
			degradedBy: "member-copied member-down",
			m3:         "does not answer",
		},
		"other cluster without a leader": {
			first:      seenBy(1, 3, m3Down),
			x:          Answer{Description: seenBy(1, 3, foreign, alone, ahead)},
			trouble:    "belongs to another cluster without a leader, 8",
			degradedBy: "different-clusters member-down",
			m3:         "does not answer",
		},
		"removed member": {
			first:   seenBy(1, 3),
			x:       Answer{Description: seenBy(4, 4, alone)},
			trouble: "answers as m4",
			urgent:  "endpoint-fails",
		},
		"balancer that all members advertise": {
			first:      seenBy(1, 3, m3Down, balanced),
			x:          Answer{Err: refusal},
			trouble:    "waits: it is starting",
			degradedBy: "member-down",
			urgent:     "endpoint-fails",
			m3:         "does not answer",
		},
	} {
		t.Run(name, func(t *testing.T) {
			c.x.Endpoint = "x"
			for position := range 2 {
				answers := slices.Insert([]Answer{{Endpoint: "m1", Description: c.first}}, position, c.x)
				AddRefusals(answers)
				s, _ := SummarizeAll(answers)
				x := s.Endpoints[position]
				if x.Member != c.member || !strings.HasPrefix(x.Trouble, c.trouble) ||
					(x.Trouble == "") != (c.trouble == "") {
					t.Errorf("the endpoint is %+v", x)
				}
				if s.ClusterID != "7" || s.Revision != 50 || s.Members[0].Lag != 0 || s.Members[2].Trouble != c.m3 {
					t.Errorf("the measurements are not those of the cluster: %+v", s)
				}
				lacks := func(check string) bool { return !slices.Contains(s.DegradedBy, check) }
				want := strings.Fields(c.degradedBy)
				if slices.ContainsFunc(want, lacks) || len(want) == 0 && s.Condition != Healthy ||
					strings.Join(s.Urgent, " ") != c.urgent {
					t.Errorf("it is degraded by %v, and %v are urgent", s.DegradedBy, s.Urgent)
				}
			}
		})
	}
}

func TestQuarantinedClustersNameTheirEndpoints(t *testing.T) {
	answers := []Answer{{Endpoint: "serving", Description: healthy(1)}}
	for i, endpoint := range []string{"second", "third"} {
		d := healthy(1)
		d.Header.ClusterId = uint64(8 + i)
		d.Members[0].Report.Aside = "another one serves"
		answers = append(answers, Answer{Endpoint: endpoint, Description: d})
	}
	found := Examine(answers, nil)
	if len(found) < 2 || !strings.HasSuffix(found[0].Seen, "at second.") ||
		!strings.HasSuffix(found[1].Seen, "at third.") {
		t.Errorf("got %+v", found)
	}
}

// Members do not report their generated certificates.
func TestGeneratedCertificateCountsOnlyIfVerified(t *testing.T) {
	at := time.UnixMilli(now)
	for _, left := range []time.Duration{-time.Hour, time.Hour} {
		cert := &x509.Certificate{NotAfter: at.Add(left)}
		a := Answer{Endpoint: "m1", Description: healthy(3), Time: at}
		if found, s := Examine([]Answer{a}, nil), Summarize(a.Description); len(found)+len(s.Faults) > 0 {
			t.Errorf("got %+v and %+v", found, s)
		}
		a.Expiring = []*x509.Certificate{cert}
		if found := Examine([]Answer{a}, nil); len(found) != 1 || found[0].Check != "certificate-expires" {
			t.Errorf("with a connection that verifies it: %+v", found)
		}
	}
}
