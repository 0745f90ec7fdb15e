package embed

import (
	"strings"
	"testing"
)

func TestPlatformCheck(t *testing.T) {
	for p, want := range map[platform]string{
		thisPlatform:             "",
		{"linux", "arm64", 64}:   "",
		{"darwin", "arm64", 64}:  "",
		{"linux", "arm", 32}:     "cannot run on linux/arm, because it maps",
		{"windows", "amd64", 64}: "",
		{"windows", "386", 32}:   "run it as a 64-bit program",
	} {
		if err := p.check(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%v: got %v, want %q", p, err, want)
		}
	}
}
