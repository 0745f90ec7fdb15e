package errtext

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/coordd/coordd/pkg/advice"
)

func TestConflictsOfAnOldMember(t *testing.T) {
	file, err := os.ReadFile("testdata/conflicts-0.8.0.json")
	if err != nil {
		t.Fatal(err)
	}
	var texts map[string]string
	if err := json.Unmarshal(file, &texts); err != nil {
		t.Fatal(err)
	}
	for name, x := range map[string]struct {
		general, want advice.Kind
		reasonEnds    string
	}{
		"fork":        {advice.Quarantined, advice.Quarantined, "an old copy of its disk"},
		"successor":   {advice.Quarantined, advice.QuarantinedForSuccessor, "to take its place"},
		"predecessor": {advice.Quarantined, advice.QuarantinedForPredecessor, "recovered or restored"},
		"given up":    {advice.Quarantined, advice.QuarantinedForGivenUp, "for the first"},
		"noted":       {advice.Quarantined, advice.QuarantinedForNoted, "at the same addresses"},
		"same ids":    {advice.Quarantined, advice.QuarantinedForSeparate, "with the same ids"},
		"other ids":   {advice.Quarantined, advice.QuarantinedForSeparate, "a different cluster"},
		"sibling":     {advice.Quarantined, advice.QuarantinedForSeparate, "a different cluster"},
		"empty":       {advice.Quarantined, advice.QuarantinedEmpty, "with the same ids"},
		"copy":        {advice.Quarantined, advice.QuarantinedCopy, "its data directory"},
		"split":       {advice.Split, advice.Split, "to take its place"},
		"noted split": {advice.Split, advice.SplitByNoted, "at the same addresses"},
		"namesake":    {advice.Split, advice.SplitByNamesake, "a different cluster"},
		"contested":   {advice.Contested, advice.Contested, "to take its place"},
		"later":       {advice.Contested, advice.ContestedByLater, "at other addresses"},
		"behind":      {advice.VoterBehind, advice.VoterBehind, "start the other members"},
	} {
		if kind, reason := Conflict(x.general, texts[name]); kind != x.want || !strings.HasSuffix(reason, x.reasonEnds) {
			t.Errorf("%s: got %s and %q", name, kind, reason)
		}
	}
}
