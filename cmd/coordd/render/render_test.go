package render_test

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/render"
	"github.com/coordd/coordd/embed/coorddtest"
	"github.com/coordd/coordd/internal/test/must"
)

// site has a cluster, and a working directory with templates over the prefix app/.
type site struct {
	*testing.T
	cluster *coorddtest.Cluster
	c       *client.Client
	config  render.Config

	mu  sync.Mutex
	log strings.Builder
}

// newSite saves the templates as 1.tmpl, 2.tmpl and so on. Their destinations are 1.conf, 2.conf and so on.
func newSite(t *testing.T, templates ...string) *site {
	t.Chdir(t.TempDir())
	s := &site{T: t, cluster: coorddtest.Start(t, 1)}
	s.c = s.cluster.Client()
	s.config = render.Config{
		Prefix:     "app/",
		Wait:       500 * time.Millisecond,
		RunTimeout: time.Minute,
		Log:        s,
		Output:     s,
	}
	for i, text := range templates {
		n := strconv.Itoa(i + 1)
		s.save(n+".tmpl", text)
		s.config.Files = append(s.config.Files, render.File{Template: n + ".tmpl", Destination: n + ".conf"})
	}
	return s
}

// Write adds to the log.
func (s *site) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.Write(p)
}

func (s *site) save(name, content string) {
	must.OK(s, os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(content), 0o600))
}

// put writes pairs of names and values in one transaction.
func (s *site) put(pairs ...string) {
	var ops []client.Op
	for i := 0; i < len(pairs); i += 2 {
		ops = append(ops, client.OpPut("app/"+pairs[i], pairs[i+1]))
	}
	must.Get(s.c.Txn(s.Context()).Then(ops...).Commit())(s)
}

func (s *site) once() error {
	r, err := render.New(s.config)
	if err != nil {
		return err
	}
	return r.Once(s.Context(), s.c)
}

// follow renders until the end of the test, which must run in virtual time.
func (s *site) follow(c *client.Client) {
	r := must.Get(render.New(s.config))(s)
	var running sync.WaitGroup
	running.Go(func() {
		if err := r.Follow(s.Context(), c); s.Context().Err() == nil {
			s.Errorf("Follow has ended: %v", err)
		}
	})
	s.Cleanup(running.Wait)
	synctest.Wait()
}

func (s *site) wantFile(name, want string) {
	s.Helper()
	if got, err := os.ReadFile(name); err != nil || string(got) != want {
		s.Errorf("%s has %q (%v), want %q", name, got, err, want)
	}
}

func (s *site) wantError(err error, parts ...string) {
	s.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			s.Errorf("got the error %v, want %q", err, part)
		}
	}
}

func (s *site) wantLogged(text string, times int) {
	s.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if strings.Count(s.log.String(), text) != times {
		s.Errorf("want %q %d times in the log:\n%s", text, times, &s.log)
	}
}

func TestTemplates(t *testing.T) {
	s := newSite(t, "")
	s.put("text", `it's {{key "x"}} $(id) <"a">`+"\r\n", "empty", "", "nul", "\x00", "binary", "\xff",
		"json", "\ufeff"+`{"z":null,"n":1000000,"id":18446744073709551615,"a":[1.5,true]}`,
		"s/web/2", "b", "s/web/1", "a", "s/web-old/1", "c", "s/plain", "d", "app/name", "shop")
	t.Setenv("RENDER_TEST", " a,b\n")
	const object = `{{$j := key "json" | parseJSON}}`
	for template, want := range map[string]string{
		`{{key "text"}}`:          `it's {{key "x"}} $(id) <"a">` + "\r\n",
		`{{key "text" | toJSON}}`: `"it's {{key \"x\"}} $(id) <\"a\">\r\n"`,
		`{{key "text" | shellQuote}} {{key "empty" | shellQuote}}`: `'it'\''s {{key "x"}} $(id) <"a">` + "\r\n' ''",
		`{{key "binary"}}`: "\xff",
		`{{keyOrDefault "empty" "x"}}{{keyOrDefault "s" 80}}`: "80",
		`{{keyExists "empty"}} {{keyExists "s/web"}}`:         "true false",
		`{{range list "s/web/"}}{{.Key}}={{.Value}} {{end}}`:  "1=a 2=b ",
		`{{range listOrEmpty "u"}}x{{else}}none{{end}}`:       "none",
		`{{key "app/name"}} {{len (list "app/")}}`:            "shop 1",
		`{{dirs "s/"}}`: "[web web-old]",
		`{{range list "json"}}{{.JSON.n}}{{end}}`:                           "1000000",
		object + `{{toJSON $j}}`:                                            `{"a":[1.5,true],"id":18446744073709551615,"n":1000000,"z":null}`,
		object + `{{gt $j.n 1}} {{or (index $j "weight") 1}}`:               "true 1",
		`{{env "RENDER_TEST" | trimSpace | split ","}}`:                     "[a b]",
		`{{define "t"}}{{replaceAll "a" "b" .}}{{end}}{{template "t" "a"}}`: "b",
		object + `{{range $i, $v := $j.a}}{{$i}}={{$v}} {{end}}`:            "0=1.5 1=true ",
		object + `{{range $j.z}}x{{else}}none{{end}}`:                       "none",
		// Editors of Windows save these forms.
		"\ufeffa\r\n{{1 -}}\r\nb\r\n":                           "a\n1b\n",
		"\xff\xfe{\x00{\x001\x00}\x00}\x00\xe9\x00\r\x00\n\x00": "1é\n",
	} {
		s.save("1.tmpl", template)
		must.OK(t, s.once())
		s.wantFile("1.conf", want)
	}

	s.save("1.conf", "good")
	for template, want := range map[string]string{
		`{{if}}`:                              "missing value for if",
		`{{ls ""}}`:                           `function "ls" not defined`,
		`{{key "s"}}`:                         `the key "app/s" does not exist`,
		`{{list "u"}}`:                        `no key has the prefix "app/u"`,
		`{{dirs "s/web/"}}`:                   `no key has the form "app/s/web/NAME/..."`,
		`{{range list "s/"}}{{.JSON}}{{end}}`: `key "app/s/plain": the value is not valid JSON`,
		object + `{{$j.port}}`:                `no entry for key "port"`,
		object + `{{if 1}}{{$j.z}}{{end}}`:    "null or missing",
		object + `{{index $j "port"}}`:        "null or missing",
		object + `{{shellQuote $j.z}}`:        "null or missing",
		object + `{{printf "%s:80" $j.z}}`:    "null or missing",
		object + `{{print $j.z ":80"}}`:       "null or missing",
		`{{keyOrDefault "app/text" "x"}}`:     `write "text"`,
		`{{keyExists "app/text"}}`:            `write "text"`,
		`{{listOrEmpty "app/s/"}}`:            `write "s/"`,
		`{{range key "s/plain"}}{{end}}`:      "range needs a list",
		`{{key "nul" | shellQuote}}`:          "NUL byte",
		`{{key "binary" | toJSON}}`:           "invalid UTF-8",
		`{{env "RENDER_UNSET"}}`:              "RENDER_UNSET is not set",
	} {
		s.save("1.tmpl", "first line\r\n"+template)
		s.wantError(s.once(), "1.tmpl:2", want)
	}
	s.save("1.tmpl", "")
	s.wantError(s.once(), "1.tmpl is empty")
	s.save("1.tmpl", `{{range 100}}{{printf "%1000000s" ""}}{{end}}`)
	s.wantError(s.once(), "1.tmpl: the result exceeds 64 MiB")
	s.wantFile("1.conf", "good")
}

func TestFilesChangeTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, `{{key "a"}}`, `{{key "b"}}`)
		s.put("a", "0")
		s.follow(s.c)
		time.Sleep(time.Minute)
		s.wantLogged(`the key "app/b" does not exist`, 1)
		s.wantLogged("wrote", 0)

		for i := range 20 {
			s.put("a", strconv.Itoa(i), "b", strconv.Itoa(i))
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(time.Second)
		s.wantFile("1.conf", "19")
		s.wantFile("2.conf", "19")
		s.wantLogged("up to date again", 1)

		s.put("a", "19", "unused", "x")
		time.Sleep(time.Second)
		s.wantLogged("wrote", 1)
	})
}

// Changes that never pause do not postpone the files.
func TestSteadyChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, `{{keyOrDefault "a" 0}}`)
		s.follow(s.c)
		for i := range 30 {
			s.put("a", strconv.Itoa(i))
			time.Sleep(100 * time.Millisecond)
			if shown := must.Get(strconv.Atoi(string(must.Get(os.ReadFile("1.conf"))(t))))(t); shown < i-5 {
				t.Fatalf("the file shows change %d after change %d", shown, i)
			}
		}
	})
}

func TestOutages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, `{{key "a"}}`)
		var target atomic.Pointer[coorddtest.Cluster]
		c := s.cluster.Client(client.WithDialer(func(ctx context.Context, _, address string) (net.Conn, error) {
			if cluster := target.Load(); cluster != nil {
				return cluster.Dial(ctx, address)
			}
			return nil, net.ErrClosed
		}))
		s.save("1.conf", "old")
		s.put("a", "1")
		s.follow(c)
		time.Sleep(time.Minute)
		s.wantLogged("cannot read the keys", 1)
		s.wantFile("1.conf", "old")

		target.Store(s.cluster)
		time.Sleep(time.Minute)
		s.wantLogged("responds again", 1)
		s.wantFile("1.conf", "1")

		// A compaction removes the changes of an outage.
		target.Store(nil)
		s.cluster.Restart(0)
		s.put("a", "2")
		s.put("a", "3")
		s.put("other", "")
		must.Get(s.c.Compact(t.Context(), must.Get(s.c.Get(t.Context(), "x"))(t).Header.Revision))(t)
		time.Sleep(time.Minute)
		s.wantLogged("cannot read the keys", 2)
		s.wantFile("1.conf", "1")
		target.Store(s.cluster)
		time.Sleep(time.Minute)
		s.wantFile("1.conf", "3")

		// An empty cluster takes the place of the old one.
		empty := coorddtest.Start(t, 1)
		target.Store(empty)
		s.cluster.Stop(0)
		time.Sleep(time.Minute)
		s.wantLogged(`the key "app/a" does not exist`, 1)
		s.wantFile("1.conf", "3")
		must.Get(empty.Client().Put(t.Context(), "app/a", "new"))(t)
		time.Sleep(time.Second)
		s.wantFile("1.conf", "new")
	})
}
