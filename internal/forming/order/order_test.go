package order

import (
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"
)

const least = "on=m2/cluster=5f3a9c0e12345678/seen=57"

// unquoted matches what shells, YAML, compose and `helm --set` pass on unchanged.
var unquoted = regexp.MustCompile(`^on=[\w./=+:%-]+$`)

func TestText(t *testing.T) {
	one := []uint64{0x5f3a9c0e12345678}
	at := time.Date(2026, 12, 26, 14, 5, 0, 5e8, time.UTC)
	for text, want := range map[string]Order{
		least:                                 {On: "m2", Clusters: one, Seen: 57},
		least + "/at=2026-12-26T14:05:00.5Z":  {On: "m2", Clusters: one, Seen: 57, At: at},
		least + "/rev=41/revision-digits=16":  {On: "m2", Clusters: one, Seen: 57, Rev: 41, Digits: 16},
		least + "/undo/keep-leases":           {On: "m2", Clusters: one, Seen: 57, Undo: true, KeepLeases: true},
		least + "/address=%5B::1%5D:2380":     {On: "m2", Clusters: one, Seen: 57, Address: "[::1]:2380"},
		least + "/position=1f-2-3a":           {On: "m2", Clusters: one, Seen: 57, Position: "1f-2-3a"},
		least + "/use=/b/a%2C%20%24x/use%3Dy": {On: "m2", Clusters: one, Seen: 57, Use: "/b/a, $x/use=y"},

		"on=a%2Fb/cluster=0000000000000001+0000000000000002/seen=0": {On: "a/b", Clusters: []uint64{1, 2}},
	} {
		got, err := Parse(" " + text + "\n")
		if err != nil || !reflect.DeepEqual(*got, want) {
			t.Errorf("%s: got %+v, %v", text, got, err)
		}
		if got := want.String(); got != text {
			t.Errorf("got %s, want %s", got, text)
		}
	}
	if got, err := Parse(""); got != nil || err != nil {
		t.Errorf("without a text: got %v, %v", got, err)
	}
}

func TestMistakes(t *testing.T) {
	for text, want := range map[string]string{
		"true":                                   `its part "true" is not valid`,
		"on=m2":                                  `lacks the field "cluster"`,
		"on=m2/cluster=5f3a9c0e12345678":         `lacks the field "seen"`,
		"on=m2/cluster=5f3a9c0e1234567/seen=1":   `its part "cluster=5f3a9c0e1234567"`,
		`"` + least + `"`:                        "is not valid",
		least + "/force":                         `its part "force"`,
		least + "/at=14:05":                      `its part "at=14:05"`,
		least + "/address=a%2Fb":                 `its part "address=a%2Fb"`,
		least + "/rev=0":                         `its part "rev=0"`,
		least + "/undo=false":                    `its part "undo=false"`,
		least + "/on=m1":                         `the field "on" twice`,
		least + "/rev=4/use=/backup.db":          "several states",
		least + "/undo/use=archive":              "several states",
		least + "/rev=4/at=2026-12-26T14:05:00Z": "several states",
		least + "9007199254740992":               "is not valid",
	} {
		if got, err := Parse(text); got != nil || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, %v", text, got, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(least + "/at=2026-12-26T14:05:00+01:00/keep-leases/use=archive")
	f.Add(least + "/use=C:\\a b\\%ff.db")
	f.Fuzz(func(t *testing.T, text string) {
		o, _ := Parse(text)
		if o == nil {
			return
		}
		again, err := Parse(o.String())
		if err != nil || !reflect.DeepEqual(o, again) || !unquoted.MatchString(o.String()) {
			t.Errorf("%q is printed as %s, which is read as %v, %v", text, o, again, err)
		}
	})
}
