package spelling

import (
	"strings"
	"testing"
	"time"
	_ "time/tzdata"
)

func TestTime(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	now := time.Date(2026, 12, 26, 15, 0, 0, 0, berlin)
	for want, texts := range map[string][]string{
		"2026-12-26T13:05:00Z": {
			"2026-12-26 14:05", "14:05", " 14:05:00\r", "today 14:05", "2026-12-26T14:05:00+01:00", "2026-12-26T14:05:00 01:00",
			"2026-12-26 14:05:00 +01:00", "2026-12-26 08:05 -0500", "2026-12-26t13:05z", "13:05 UTC", "15:05+02",
			"55m ago", "55m", "-55m", "55 minutes ago", "54min 60s ago",
		},
		"2026-12-26T08:05:00.25Z":       {"9:05:00.25", "09:05:00,25"},
		"2026-12-25T22:50:00Z":          {"yesterday 23:50", "Yesterday 22:50 GMT"},
		"2026-12-24T23:00:00Z":          {"2026-12-25", "yesterday"},
		"2026-12-25T02:00:00Z":          {"1.5 days ago", "1d12h"},
		"2026-12-26T14:00:00Z":          {"now", "0s"},
		"2026-10-25T00:30:00Z":          {"2026-10-25 02:30 +02:00"},
		"2026-07-01T10:00:00Z":          {"2026-07-01 12:00"},
		"occurs twice":                  {"2026-10-25 02:30"},
		"skipped":                       {"2026-03-29 02:30"},
		"does not exist":                {"25:00", "2026-02-30", "14:05 +99:00"},
		"could be a revision":           {"4711", "1798000000"},
		"15:02:00 +01:00 is in the fut": {"15:02"},
		"it must be a time": {
			"", "ago", "-", "12/26/2026", "2:05 pm", "14:05 CET", "14:05 30", "14.05", "10ms", "3 months ago", "utc", "2026-12-26 14", "9999999w",
		},
	} {
		for _, text := range texts {
			parsed, err := PastTime(text, now)
			got := parsed.UTC().Format(time.RFC3339Nano)
			if err != nil {
				got = err.Error()
			}
			if !strings.Contains(got, want) {
				t.Errorf("%q: got %s, want %s", text, got, want)
			}
		}
	}
}

// What is shown can be typed again.
func FuzzTime(f *testing.F) {
	f.Add("2026-12-26 14:05 +05:30")
	f.Fuzz(func(t *testing.T, text string) {
		now := time.Date(2026, 12, 26, 15, 0, 0, 0, time.UTC)
		first, err := Time(text, now)
		if err != nil {
			return
		}
		if again, err := Time(first.Format(TimeLayout), now); err != nil || again.Unix() != first.Unix() {
			t.Errorf("%q is %v, and then %v, %v", text, first, again, err)
		}
	})
}
