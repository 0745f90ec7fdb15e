package gateway_test

import (
	"context"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// run runs a command until it ends, or until its output matches.
func run(t *testing.T, command string, want *regexp.Regexp) (output string, err error) {
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-c", command)
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return "", err
	}
	if err := cmd.Start(); err != nil {
		return "", err
	}
	buf := make([]byte, 1<<10)
	for {
		n, err := stdout.Read(buf)
		output += string(buf[:n])
		if want.MatchString(strings.TrimSpace(output)) {
			cancel() // it may be a stream
			_ = cmd.Wait()
			return output, nil
		}
		if err != nil {
			return output, cmd.Wait()
		}
	}
}

// TestGuide runs the commands of docs/http.md in order, and compares their output. In the output, "…"
// stands for any text, and "^C" for the end of a command that does not end by itself.
func TestGuide(t *testing.T) {
	testenv.Debian(t, "curl", "curl")
	text, err := os.ReadFile("../../docs/http.md")
	if err != nil {
		t.Fatal(err)
	}
	member := strings.TrimPrefix(start(t, nil), "http://")
	ran := 0
	for _, block := range regexp.MustCompile("(?s)```console\n(.*?)```").FindAllStringSubmatch(string(text), -1) {
		for _, step := range strings.Split("\n"+block[1], "\n$ ")[1:] {
			command, want, _ := strings.Cut(step, "\n")
			want = strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(want), "^C"))
			pattern := regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(want), "…", ".*") + "$")
			if got, err := run(t, strings.ReplaceAll(command, "localhost:2379", member), pattern); err != nil || !pattern.MatchString(strings.TrimSpace(got)) {
				t.Errorf("%s\n%v\ngot:\n%s\nwant:\n%s", command, err, got, want)
			}
			ran++
		}
	}
	if ran < 10 {
		t.Errorf("the guide has only %d commands", ran)
	}
}

// TestPythonExample runs examples/python twice.
func TestPythonExample(t *testing.T) {
	testenv.SkipLong(t)
	testenv.Debian(t, "python3", "python3")
	url := start(t, nil)
	for _, want := range []string{"visits: 1 in the event: 1\n", "visits: 2 in the event: 2\n"} {
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		cmd := exec.CommandContext(ctx, "python3", "../../examples/python/main.py")
		cmd.Env = append(os.Environ(), "ENDPOINT="+url)
		if got, err := cmd.CombinedOutput(); err != nil || string(got) != want {
			t.Errorf("%v: got %s, want %s", err, got, want)
		}
		cancel()
	}
}

// node runs the JavaScript of docs/http.md.
const node = "node --experimental-eventsource"

// guideScripts returns the JavaScript of docs/http.md. It skips the test if Node.js is missing.
func guideScripts(t *testing.T) (counter, browser string) {
	t.Helper()
	if err := exec.CommandContext(t.Context(), "bash", "-c", node+" -e 0").Run(); err != nil {
		t.Skip("no Node.js with EventSource is installed: it needs version 20.18 or newer")
	}
	text, err := os.ReadFile("../../docs/http.md")
	if err != nil {
		t.Fatal(err)
	}
	scripts := regexp.MustCompile("(?s)```js\n(.*?)```").FindAllStringSubmatch(string(text), -1)
	if len(scripts) != 2 {
		t.Fatalf("the guide has %d blocks of JavaScript, want 2", len(scripts))
	}
	return scripts[0][1], scripts[1][1]
}

// TestCounterExample runs the first program of docs/http.md twice.
func TestCounterExample(t *testing.T) {
	script, _ := guideScripts(t)
	script = strings.ReplaceAll(script, "http://localhost:2379", start(t, nil))
	for _, want := range []string{"visits: 1\n", "visits: 2\n"} {
		got, err := exec.CommandContext(t.Context(), "node", "--input-type=module", "-e", script).CombinedOutput()
		if err != nil || string(got) != want {
			t.Errorf("%v: got %s, want %s", err, got, want)
		}
	}
}

// TestBrowserExample runs the JavaScript of docs/http.md that is for browsers in Node.js.
func TestBrowserExample(t *testing.T) {
	_, script := guideScripts(t)
	url := start(t, nil)
	ctx, cancel := context.WithCancel(t.Context())
	var writes sync.WaitGroup
	defer writes.Wait()
	defer cancel()
	writes.Go(func() { // until the script prints one, because it may connect later
		again := time.NewTicker(50 * time.Millisecond)
		defer again.Stop()
		for ctx.Err() == nil {
			post(t, url+"/v3/kv/put", `{"key":"YXBwL2NvbG9y","value":"Ymx1ZQ=="}`)
			<-again.C
		}
	})
	want := regexp.MustCompile(`key: 'app/color',\s+value: 'blue'`)
	command := "exec " + node + " -e '" + strings.ReplaceAll(script, `"/v1/`, `"`+url+`/v1/`) + "'"
	if got, err := run(t, command, want); err != nil {
		t.Errorf("%v\ngot:\n%s", err, got)
	}
}
