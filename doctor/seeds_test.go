package doctor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
)

// Only flags that can do harm have a finding, and all of them have the same one.
func TestFoundingFlags(t *testing.T) {
	const second, lost, restore = "second, empty cluster", "may not find", "would not restore"
	open := func(r *report) { r.Setup.OpenPeerUrls = []string{"http://0.0.0.0:2380"} }
	archive := func(r *report) { r.Backups.Archive = &coorddpb.Archive{Location: "x"} }
	restores := func(r *report) { r.Backups.Archive = &coorddpb.Archive{Location: "x", Restores: true} }
	for name, c := range map[string]struct {
		voters int
		expect uint32
		join   string // the last digit of each address, or a whole address; "" for etcd's flags
		change func(*report)
		want   []string
	}{
		"grown to five":             {5, 3, "1 2 3", open, nil},
		"shrunk to three":           {3, 5, "1 2 3 4 5", open, nil},
		"one replaced":              {3, 3, "1 2 9", open, nil},
		"grown to seven":            {7, 3, "1 2 3", nil, []string{second, "--expect 7"}},
		"seven in the list":         {7, 3, "1 2 3 4 5 6 7", nil, nil},
		"seven with an archive":     {7, 3, "1 2 3", archive, nil},
		"grown from one":            {3, 1, "1", nil, []string{second, lost, "--join 10.0.0.1:2380,10.0.0.2:2380,10.0.0.3:2380"}},
		"etcd's flags, four":        {4, 3, "", nil, nil},
		"etcd's flags, five":        {5, 3, "", nil, []string{second, "--initial-cluster-state existing"}},
		"etcd's flags, two":         {2, 1, "", nil, []string{second}},
		"all seeds replaced":        {3, 3, "7 8 9", nil, []string{lost}},
		"few seeds, with a secret":  {5, 5, "1 2 7 8 9", nil, nil},
		"few seeds, without one":    {5, 5, "1 2 7 8 9", open, []string{"of m1 and m2, a member", lost}},
		"restore":                   {3, 3, "1 2 3", restores, nil},
		"restore, one replaced":     {3, 3, "1 2 9", restores, []string{restore}},
		"restore, grown":            {5, 3, "1 2 3", restores, []string{restore}},
		"restore, shrunk":           {3, 5, "dns://all:2380", restores, []string{restore}},
		"restore, names for others": {3, 3, "a:2380 b:2380", restores, nil},
	} {
		d := healthy(c.voters)
		for i, m := range d.Members {
			m.Member.PeerURLs = []string{fmt.Sprintf("http://10.0.0.%d:2380", i+1)}
			m.Report.Setup = &coorddpb.Setup{Joins: c.join != "", Founders: c.expect}
			for address := range strings.FieldsSeq(c.join) {
				if len(address) == 1 {
					address = "10.0.0." + address + ":2380"
				}
				m.Report.Setup.Join = append(m.Report.Setup.Join, address)
			}
			if c.change != nil {
				c.change(m.Report)
			}
		}
		var found []Finding
		for _, f := range Examine([]Answer{{Description: d}}, nil) {
			if f.Check == "founding-flags" {
				found = append(found, f)
			}
		}
		if len(found) != min(len(c.want), 1) {
			t.Errorf("%s: got %v", name, found)
		}
		for _, text := range c.want {
			if !strings.Contains(fmt.Sprint(found), text) {
				t.Errorf("%s: %q is not in %v", name, text, found)
			}
		}
	}
}

func TestSharedName(t *testing.T) {
	for name, want := range map[string]int{"m1": 1, "default": 0} {
		d := healthy(3)
		d.Members[0].Member.Name = name
		d.Members[2].Member.Name = name
		found := Examine([]Answer{{Description: d}}, nil)
		if len(found) != want || want > 0 && found[0].Seen != `The members 1 and 3 are named "m1".` {
			t.Errorf("%s: %v", name, found)
		}
	}
}
