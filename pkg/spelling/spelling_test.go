package spelling_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/pkg/spelling"
)

// check compares the result for each text. A wanted result that begins with "!" is a part of the error.
func check[T any](t *testing.T, read func(string) (T, error), wanted map[string]string) {
	t.Helper()
	for text, want := range wanted {
		got, err := read(text)
		if cause, refused := strings.CutPrefix(want, "!"); refused != (err != nil) ||
			refused && !strings.Contains(err.Error(), cause) || !refused && fmt.Sprint(got) != want {
			t.Errorf("%q: got %v, %v, want %s", text, got, err, want)
		}
	}
}

func TestNumbers(t *testing.T) {
	check(t, spelling.Number("rev"), map[string]string{
		"0": "0", "-1": "-1", "+5": "5", " 12\r": "12", "\ufeff12": "12", "0x10": "16", "1_000": "1000", "007": "7",
		"010": "!leading zero", "09": "!leading zero", "1,000": "!separators", "1.000": "!separators",
		"0_10": "!leading zero", "01_000": "!leading zero",
		"1\u202f000": "!separators", "1.2E+13": "!rounded", "9223372036854775808": "!at most", "": "!whole", "5s": "!whole",
	})
	check(t, spelling.Number("quota-backend-bytes"), map[string]string{
		"1024": "1024", "-1": "-1", "0x1b": "27", "12B": "12", "8GiB": "8589934592", "8Gi": "8589934592",
		"8 gb": "8000000000", "1.5MiB": "1572864", "010kB": "10000", "8G": "!ambiguous", "1,5GB": "!size such as",
		"1.5": "!whole", "1.5B": "!whole", "0.0001KiB": "!whole", "1.4 GiB": "1503238553", "1.0 PB": "1000000000000000",
		"0.3KiB": "307", "9999999TiB": "!below 8 EiB", "8iB": "!size such as", "8e+09": "!rounded",
	})
	for _, flag := range []string{"max-snapshot-rate", "max-client-request-rate"} {
		check(t, spelling.Number(flag), map[string]string{
			"10": "10", "10MB": "10000000", "1MiB": "1048576", "10M": "!ambiguous", "10Mbit": "!size such as",
			"1MiB/s": "1048576", "10Mbit/s": "!size such as", "10Mb/s": "!size such as",
		})
	}
	check(t, spelling.Number("rate"), map[string]string{"10": "10", "10MB": "!whole"})
	check(t, spelling.Number("ttl"), map[string]string{
		"30": "30", "0": "0", "30s": "30", "1m": "60", "2 min": "120", "1d": "86400", "1500ms": "!of seconds", "1M": "!of seconds",
	})
	check(t, spelling.Milliseconds, map[string]string{"100": "100", "1.5s": "1500", "1us": "!of milliseconds"})
	check(t, spelling.Duration, map[string]string{
		"5s\r": "5s", "-1s": "-1s", "0": "0s", "5 s": "5s", "1h 30min": "1h30m0s", "7d": "168h0m0s", "0.1 sec": "100ms",
		"5": "!as in 5s", "1,5s": "!duration", "1 month": "!duration", "": "!duration", "999999d": "!292 years",
		"2w": "336h0m0s", "7D": "168h0m0s", "1 d 2 h": "26h0m0s", "0.3 ms": "300µs", "5 µs": "5µs", "3 hrs": "3h0m0s", "1H30M": "1h30m0s",
		"6M": "!months or minutes", "1y": "!write days",
	})
	check(t, spelling.LongDuration, map[string]string{"7": "!as in 7d", "20s": "20s"})
	check(t, spelling.Number("audit-log-maxage"), map[string]string{"7": "7", "2w": "14", "1h": "!of days"})
}

func TestPaths(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Chdir(t.TempDir())
	for _, dir := range []string{"~/old", "odd "} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Mkdir(filepath.Join(home, "data"), 0o700); err != nil {
		t.Fatal(err)
	}
	warned := func(text string) (string, error) {
		path, warning := spelling.Path(text)
		if warning != "" && path == text {
			return "", errors.New(warning)
		}
		return path, nil
	}
	check(t, warned, map[string]string{
		"": "", "-": "-", "a b/~/c": "a b/~/c", "~/old": "~/old", "~/old/new": "~/old/new", "odd ": "odd ",
		"~/data": filepath.Join(home, "data"), "~/a/new": filepath.Join(home, "a/new"),
		"new\r": `!"\r"`, `"new"`: "!begins or ends", "--force": `!"--"`, "me@nas:b.db": "!another machine", "b-14:05:00.db": "b-14:05:00.db",
	})
}

func TestEndpoints(t *testing.T) {
	check(t, spelling.Endpoint, map[string]string{
		"a": "a", "a:1\r": "a:1", "HTTPS://a:1/v3": "https://a:1", "a:1/": "a:1", ":1": "localhost:1", "http:1": "http:1",
		"http://:1": "http://localhost:1", "[::1]:1": "[::1]:1", "::1": "::1", "unix:///a b/c": "unix:///a b/c",
		"a:1 b:1": "!commas", "a:1;b:1": "!commas", "'a:1'": "!quotes", "m1=http://a:1": "!name", "2379": "!localhost:2379",
		"http//a:1": "!scheme", "http:/a:1": "!scheme", "a:99999": "!65535", "/run/socket": "!no host",
		"http://u:p;'@a:1": "http://a:1", "http://a:1/it's": "http://a:1", "http://a?b=c": "http://a",
		"http://a:1/;http://b:1": "!commas", "http://[fe80::1%25lo]:1": "http://[fe80::1%25lo]:1",
	})
	list := func(text string) ([]string, error) { return spelling.Endpoints(strings.Split(text, ",")) }
	check(t, list, map[string]string{":1,2": "[localhost:1 2]", "1,2": "!only a port"})
}
