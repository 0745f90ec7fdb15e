package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testport"
)

// Three members whose flags differ only in name, directory and addresses found a cluster. A member whose
// directory was deleted takes its old place. A member that waits for others ends with a signal.
func TestJoin(t *testing.T) {
	testenv.SkipLong(t)
	dir, base := t.TempDir(), testport.Reserve(t, 6)
	var join []string
	for i := range 3 {
		join = append(join, fmt.Sprintf("127.0.0.1:%d", base+2*i+1))
	}
	endpoint := func(i int) string { return fmt.Sprintf("127.0.0.1:%d", base+2*i) }
	data := func(i int) string { return filepath.Join(dir, fmt.Sprint("m", i)) }
	start := func(i int) (*output, chan int, func() int) {
		return background(t, "--name", fmt.Sprint("m", i), "--data-dir", data(i), "--join", strings.Join(join, ","), "--expect", "3",
			"--listen-peer-urls", "http://"+join[i], "--listen-client-urls", "http://"+endpoint(i),
			"--unsafe-no-fsync", "--heartbeat-interval", "20", "--election-timeout", "200")
	}
	const serving = `"msg":"ready to serve client requests"`
	out, done, stop := start(0)
	out.wait(t, "of 3 members are here", 1, done)
	if code := stop(); code != endedBySignal {
		t.Errorf("a waiting member ended with %d\n%s", code, out)
	}
	stops := make([]func() int, 3)
	defer func() {
		for _, stop := range stops {
			stop()
		}
	}()
	outs, ends := make([]*output, 3), make([]chan int, 3)
	for i := range stops {
		outs[i], ends[i], stops[i] = start(i)
	}
	for i := range stops {
		outs[i].wait(t, serving, 1, ends[i])
	}
	if code, got, errs := exec(t, nil, "put", "k", "v", "--endpoints", endpoint(0)); code != 0 {
		t.Fatalf("put: %s%s", got, errs)
	}
	stops[1]()
	if err := os.RemoveAll(data(1)); err != nil {
		t.Fatal(err)
	}
	outs[1], ends[1], stops[1] = start(1)
	outs[1].wait(t, serving, 1, ends[1])
	for end := time.Now().Add(time.Minute); ; { // it first joins as a learner, which answers no such reads
		code, got, errs := exec(t, nil, "get", "k", "--endpoints", endpoint(1))
		if code == 0 && got == "k\nv\n" {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("get: %s%s", got, errs)
		}
	}
	if _, got, errs := exec(t, nil, "member", "list", "--endpoints", endpoint(0)); strings.Count(got, "started") != 3 || strings.Count(got, "\n") != 3 {
		t.Errorf("members: %s%s", got, errs)
	}
}
