package order

import (
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"
)

// with returns an order with further fields.
func with(fields string) string { return "on=m2/seen=57" + fields + "/cluster=5f3a9c0e12345678" }

// unquoted matches what shells, YAML, compose and `helm --set` pass on unchanged.
var unquoted = regexp.MustCompile(`^on=[\w./=+:%-]+$`)

func TestText(t *testing.T) {
	one := []uint64{0x5f3a9c0e12345678}
	at := time.Date(2026, 12, 26, 14, 5, 0, 5e8, time.UTC)
	for text, want := range map[string]Order{
		with(""):                            {On: "m2", Clusters: one, Seen: 57},
		with("/at=2026-12-26T14:05:00.5Z"):  {On: "m2", Clusters: one, Seen: 57, At: at},
		with("/rev=41/revision-digits=16"):  {On: "m2", Clusters: one, Seen: 57, Rev: 41, Digits: 16},
		with("/undo/keep-leases"):           {On: "m2", Clusters: one, Seen: 57, Undo: true, KeepLeases: true},
		with("/address=%5B::1%5D:2380"):     {On: "m2", Clusters: one, Seen: 57, Address: "[::1]:2380"},
		with("/position=1f-2-3a"):           {On: "m2", Clusters: one, Seen: 57, Position: "1f-2-3a"},
		with("/use=/b/a%2C%20%24x/use%3Dy"): {On: "m2", Clusters: one, Seen: 57, Use: "/b/a, $x/use=y"},

		"on=a%2Fb/seen=0/cluster=0000000000000001+0000000000000002": {On: "a/b", Clusters: []uint64{1, 2}},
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
		"true":                                 "does not end with",
		"on=m2":                                "does not end with",
		"on=m2/cluster=5f3a9c0e12345678":       `lacks the field "seen"`,
		"on=m2/seen=1/cluster=5f3a9c0e1234567": `its part "cluster=5f3a9c0e1234567"`,
		`"` + with("") + `"`:                   "is not valid",
		with("/force"):                         `its part "force"`,
		with("/at=14:05"):                      `its part "at=14:05"`,
		with("/address=a%2Fb"):                 `its part "address=a%2Fb"`,
		with("/rev=0"):                         `its part "rev=0"`,
		with("/undo=false"):                    `its part "undo=false"`,
		with("/on=m1"):                         `the field "on" twice`,
		with("/rev=4/use=/backup.db"):          "several states",
		with("/undo/use=archive"):              "several states",
		with("/rev=4/at=2026-12-26T14:05:00Z"): "several states",
		with("9007199254740992"):               "is not valid",
	} {
		if got, err := Parse(text); got != nil || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, %v", text, got, err)
		}
	}
}

// A value that was cut when it was copied must not rebuild from other data.
func TestCutText(t *testing.T) {
	text := with("/use=/backups/old.db")
	for end := 1; end < len(text); end++ {
		if o, err := Parse(text[:end]); err == nil {
			t.Errorf("%s is read as %+v", text[:end], o)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(with("/at=2026-12-26T14:05:00+01:00/keep-leases/use=archive"))
	f.Add(with("/use=C:\\a b\\%ff.db"))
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
