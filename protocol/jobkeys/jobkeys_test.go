package jobkeys

import (
	"strings"
	"testing"
)

func TestName(t *testing.T) {
	id := ID(7, 9)
	for key, want := range map[string]string{
		"a/b" + Jobs + id:      "a/b",
		"\xff\n" + Aside + id:  "\xff\n",
		"q" + Idle + Worker(1): "q",
		"q" + Claims + id:      "",
		"q" + Jobs + id + "0":  "",
		"q" + Jobs + "report":  "",
		"jobs/" + id:           "",
		"":                     "",
	} {
		if got, ok := Name([]byte(key)); got != want || ok != (want != "") {
			t.Errorf("Name(%q) = %q, %v; want %q", key, got, ok, want)
		}
	}
}

// The value of a job keeps its bytes, whatever the error is.
func TestFailureBeforeValue(t *testing.T) {
	const value = "\xff\n{\"attempts\":1}\n"
	f, rest := CutFailure([]byte(Failure{3, "a\n" + strings.Repeat("é", maxError)}.Line() + value))
	if want := (Failure{3, "a\n" + strings.Repeat("é", maxError/2-1) + "…"}); f != want || string(rest) != value {
		t.Errorf("got %v and %q", f, rest)
	}
	if f, rest := CutFailure([]byte("{}\nx")); f != (Failure{}) || string(rest) != "{}\nx" {
		t.Errorf("a value without a failure: got %v and %q", f, rest)
	}
}
