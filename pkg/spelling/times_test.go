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
			"55m ago", "55m", "-55m", "55 minutes ago", "54min 60s ago", "55 Minutes AGO", "55 min", "3300000 ms ago",
			"2:05 pm", "14:05 CET", "08:05 EST", "Dec 26 23:05 ChST", "22:05 Asia/Tokyo", "2026-12-26T14:05:00 0100", "2026/12/26 14:05:00",
			// coordd
			"20261226T130500Z", "2026-12-26T14:05:00.000000+0100", "2026-12-26 14:05:00 +0100 CET m=+0.51", "2026-12-26 16:05:00 +0300 +03",
			"@1.7982903e+09", "Sat, 26 Dec 2026 13:05:00 GMT",
			// date
			"Sat Dec 26 14:05:00 CET 2026", "Sat Dec 26 01:05:00 PM UTC 2026", "Sat 26 Dec 2026 02:05:00\u202fPM CET", "Sat 26 Dec 13:05:00 GMT 2026",
			"Sat Dec 26 10:05:00 -03 2026", "Sat, 26 Dec 2026 18:35:00 +0530", "Sat Dec 26 14:05:00 2026", "Sat Dec 26 15:05:00 2026 +0200", "@1798290300",
			// journalctl
			"Dec 26 14:05:00", "Dec 26 14:05:00.000000", "Sat 2026-12-26 14:05:00 CET", "@1798290300.000000", "@1798290300000000",
			// Grafana
			"now-55m", "@1798290300000", "December 26, 2026 2:05 PM",
		},
		"2026-12-26T08:05:00.25Z":       {"9:05:00.25", "09:05:00,25"},
		"2026-12-25T22:50:00Z":          {"yesterday 23:50", "Yesterday 22:50 GMT"},
		"2026-12-24T23:00:00Z":          {"2026-12-25", "yesterday", "now-1d/d", "25 Dec", "Friday, Dec 25"},
		"2026-12-25T02:00:00Z":          {"1.5 days ago", "1d12h"},
		"2026-12-26T14:00:00Z":          {"now", "0s"},
		"2026-10-25T00:30:00Z":          {"2026-10-25 02:30 +02:00", "Sun Oct 25 02:30:00 CEST 2026"},
		"2026-07-01T10:00:00Z":          {"2026-07-01 12:00", "Jul  1 12:00:00"},
		"2026-10-25T01:30:00Z":          {"2026-10-25 02:30 CET"},
		"2026-11-26T14:00:00Z":          {"now-1M", "now-30d"},
		"2026-12-25T23:05:00Z":          {"12:05 am"},
		"months or minutes":             {"1M", "1M ago"},
		"write days":                    {"3 months ago"},
		"is a Saturday":                 {"Fri Dec 26 14:05:00 2026"},
		"unknown or ambiguous":          {"14:05 IST", "14:05 XYZ", "14:05 Europe/Nowhere"},
		"ambiguous on that day":         {"2026-07-01 12:00 CET"},
		"not a Unix time":               {"@4711", "@17982903000"},
		"occurs twice":                  {"2026-10-25 02:30"},
		"skipped":                       {"2026-03-29 02:30"},
		"does not exist":                {"25:00", "2026-02-30", "14:05 +99:00", "14:00-14:30"},
		"could be a revision":           {"4711", "1798000000"},
		"15:02:00 +01:00 is in the fut": {"15:02"},
		"it must be a time": {
			"", "ago", "-", "12/26/2026", "14:05 30", "14.05", "utc", "2026-12-26 14", "9999999w",
			"yesterday 14:05:00 2026", "14:05 14:10", "+5m", "--5m", "now/w", "now-",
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

func TestTimeDependsOnNow(t *testing.T) {
	now := time.Date(2027, 3, 31, 12, 0, 0, 0, time.FixedZone("IST", 19800))
	for text, want := range map[string]string{
		"Dec 31 23:59:00": "2026-12-31 23:59:00 +05:30", "11:00 IST": "2027-03-31 11:00:00 +05:30",
		"now-1M": "2027-02-28 12:00:00 +05:30", "now-1y": "2026-03-31 12:00:00 +05:30", "now-1w/d": "2027-03-24 00:00:00 +05:30",
	} {
		if got, err := Time(text, now); err != nil || got.Format(TimeLayout) != want {
			t.Errorf("%q: got %v, %v, want %s", text, got, err, want)
		}
	}
}

func TestContinuesTime(t *testing.T) {
	for line, want := range map[string]bool{
		"14:05 EST": true, "14:05 EDT": true, "14:05 IST": true, "14:05 Europe/Berlin": true, "2:05 PM": true, "14:05 +01:00": true, "5m ago": true,
		"14:05 ": false, "14:05 west": false, "14:05 App/Key": false, "14:05 KEY": false, "14:05+01:00 z": false, "14:05Z 2026": false, "5m EST": false,
	} {
		if text, word, _ := strings.Cut(line, " "); ContinuesTime(text, word, time.Unix(1798290300, 0).UTC()) != want {
			t.Errorf("%q: want %v", line, want)
		}
	}
}

// What is shown can be typed again.
func FuzzTime(f *testing.F) {
	f.Add("2026-12-26 14:05 +05:30")
	f.Fuzz(func(t *testing.T, text string) {
		now := time.Date(2026, 12, 26, 15, 0, 0, 0, time.UTC)
		first, err := Time(text, now)
		if err != nil || first.Year() < 1973 { // earlier offsets can have seconds
			return
		}
		if again, err := Time(first.Format(TimeLayout), now); err != nil || again.Unix() != first.Unix() {
			t.Errorf("%q is %v, and then %v, %v", text, first, again, err)
		}
	})
}
