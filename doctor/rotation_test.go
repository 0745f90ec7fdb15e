package doctor

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/secret"
)

// holding returns three voters and a read replica. Each word has the secrets of one member as letters, or is ? for a
// member that is down, or - for one without a secret.
func holding(words string) *coorddpb.DescribeResponse {
	d := healthy(4)
	d.Members[3].Member.IsLearner = true
	d.Members[3].Member.IsReplica = true
	for i, word := range strings.Fields(words) {
		d.Members[i].Report.Setup.Secrets = strings.Split(strings.Trim(word, "-"), "")
		if word == "?" {
			d.Members[i].Report = nil
		}
	}
	return d
}

func TestStagesOfARotation(t *testing.T) {
	type report = coorddpb.MemberReport
	shop := func(id, refusal string) []*coorddpb.UsedCredentials {
		return []*coorddpb.UsedCredentials{{User: "shop", Secret: id, Refusal: refusal, ExpiryUnixMs: now + 1e10, LifetimeMs: 2e10}}
	}
	usesOld := func(r *report) { r.Setup.Credentials = shop("a", "") }
	for _, c := range []struct {
		file, members string
		replica       func(*report)
		want          Stage
		text          string
	}{
		{"a", "a a a a", usesOld, StageOneSecret, "only the secret a"},
		{"ab", "ab ab a a", nil, StageCopy, "Copy s to m3, m4,"},
		{"ab", "ab ab ab ab", usesOld, StageRenew, "used by shop"},
		{"ab", "ab ab ab ab", nil, StageRemove, "coordd secret remove s a"},
		{"b", "b b b ab", usesOld, StageCopy, "locks out shop"},
		{"b", "b b b b", func(r *report) { r.Setup.RefusedCredentials = shop("a", "unknown secret") }, StageRenew, "shop"},
		{"b", "b b b ab", nil, StageCopy, "Whoever has a is still root through m4."},
		{"b", "b b b b", func(r *report) {
			r.Setup.RefusedCredentials = shop("a", "their secret was removed")
		}, StageOneSecret, "renewed their credentials: shop."},
		{"b", "b b ? b", nil, StageUnchecked, "of m3 are unknown"},
		{"ab", "ab ab ab ?", nil, StageUnchecked, "of m4 are unknown"},
		{"b", "b b b b", func(r *report) { r.Setup = nil }, StageUnchecked, "m4 does not report"},
		{"ab", "ab ab ab ab", func(r *report) {
			r.Setup.Credentials = slices.Repeat(shop("b", ""), secret.MaxReported)
		}, StageUnchecked, "m4 reports only"},
		{"b", "ab ab a ab", nil, StageOtherSecret, "in use on m3."},
		{"a", "a a a -", nil, StageOtherSecret, "no secret on m4"},
		{"a", "a ab a a", nil, StageOtherFile, "on m2 is"},
		{"ab", "ab b ab ab", nil, StageOtherFile, "on m2 is"},
		{"ba", "ab ab ab ab", nil, StageOtherFile, "only to undo"},
		{"a", "a a a a", func(r *report) { r.Setup.SecretError = "secret file f: it is empty" }, StageFixFile, "it is empty"},
	} {
		d := holding(c.members)
		if c.replica != nil {
			c.replica(d.Members[3].Report)
		}
		got := ExamineRotation([]Answer{{Description: d}}, strings.Split(c.file, ""), []string{"--secret-file", "s"})
		if got.Stage != c.want || !strings.Contains(fmt.Sprint(got), c.text) {
			t.Errorf("file %s, members %s: want %s and %q, got %+v", c.file, c.members, c.want, c.text, got)
		}
	}
}

func TestRotationNeedsAllEndpointsOfOneCluster(t *testing.T) {
	other := holding("a a a a")
	other.Header.ClusterId++
	for _, second := range []Answer{{Err: errors.New("connection refused")}, {Description: other}} {
		got := ExamineRotation([]Answer{{Description: holding("a a a a")}, second}, []string{"a"}, nil)
		if got.Stage != StageUnchecked {
			t.Errorf("%+v", got)
		}
	}
}

func TestRotationListsAMemberWithAnotherSecretOnce(t *testing.T) {
	d := holding("b b ? b")
	m := d.Members[2]
	m.Member.ClientURLs = []string{"https://m3:2379"}
	m.Silence = "the secrets differ: the other end has a, and this one has b"
	refusal := Answer{Endpoint: m.Member.ClientURLs[0], Err: errors.New(m.Silence)}
	got := ExamineRotation([]Answer{{Description: d}, refusal}, []string{"b"}, nil)
	if got.Stage != StageOtherSecret || len(got.Members) != 4 || !strings.Contains(got.Seen, "has a is still root through m3.") {
		t.Errorf("%+v", got)
	}
}
