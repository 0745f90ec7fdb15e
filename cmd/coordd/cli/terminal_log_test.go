package cli

import (
	"io"
	"strings"
	"testing"
)

func TestPlainLog(t *testing.T) {
	const head = `{"level":"warn","ts":"2027-01-02T15:04:05.123456+0100","caller":"a/b.go:1","msg":`
	const lines = head + `"slow disk","took":"1.5s","id":18446744073709551615,` +
		`"error":"no \"x\"","to":["a"],"s":""}` + "\n" +
		head + `"a\u001b[2Jb","level":"5","key":"c\nd"}` + "\n" +
		"other text\n" +
		`{"cut` + "\n"
	const want = `15:04:05.123 WARN  slow disk took=1.5s id=18446744073709551615 error="no \"x\"" to=["a"] s=""` + "\n" +
		`15:04:05.123 WARN  a\x1b[2Jb level=5 key=c\nd` + "\n" +
		"other text\n" +
		`{"cut` + "\n"
	var out strings.Builder
	if n, err := io.WriteString(PlainLog(&out), lines); n != len(lines) || err != nil || out.String() != want {
		t.Errorf("%d, %v:\n%s", n, err, &out)
	}
}
