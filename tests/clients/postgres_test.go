package clients

import (
	"context"
	"database/sql"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	_ "github.com/lib/pq" // the driver of PostgreSQL

	"github.com/coordd/coordd/tests/cluster"
)

// patroni is a Patroni process with its PostgreSQL server.
type patroni struct {
	name     string
	dir      string // home directory of Patroni, with the configuration, the log and the data
	port     int    // of PostgreSQL
	api      string // URL of Patroni
	identity *syscall.Credential
	sql      *sql.DB       // connections to PostgreSQL
	process  *exec.Cmd     // nil if Patroni was not started, or killed
	exited   chan struct{} // closed when the process has ended
}

// newPatroni writes the configuration of examples/patroni/README.md, with the addresses and directories of this test.
func newPatroni(t *testing.T, name, binaries string, store *cluster.Cluster) *patroni {
	t.Helper()
	ports := cluster.FreePorts(t, 2)
	p := &patroni{name: name, port: ports[0], api: fmt.Sprintf("http://127.0.0.1:%d", ports[1])}
	db, err := sql.Open("postgres", fmt.Sprintf("host=127.0.0.1 port=%d user=postgres password=secret-1 dbname=postgres sslmode=disable connect_timeout=60", p.port))
	if err != nil {
		t.Fatal(err)
	}
	p.sql = db
	// Another user has no access to t.TempDir.
	dir, err := os.MkdirTemp("", "coordd-patroni-")
	if err != nil {
		t.Fatal(err)
	}
	p.dir = dir
	t.Cleanup(func() {
		if err := db.Close(); err != nil {
			t.Error(err)
		}
		p.end(t)
		if t.Failed() {
			log, _ := os.ReadFile(filepath.Join(dir, "log"))
			news := slices.DeleteFunc(strings.SplitAfter(string(log), "\n"), func(line string) bool {
				return !strings.HasPrefix(line, "20") || strings.Contains(line, "INFO: no action") // no date, or nothing new
			})
			t.Logf("end of the log of %s:\n%s", name, cluster.Tail(strings.Join(news, ""), 60))
		}
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	hosts := "10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379\n"
	config := guide(t, "yaml", "scope:")
	for _, change := range [][2]string{
		{hosts, strings.ReplaceAll(strings.Join(store.Endpoints(), ","), "http://", "") + "\n" + guide(t, "yaml", "username: patroni")},
		{"name: db1 ", "name: " + name + " "},
		{"0.0.0.0:8008", strings.TrimPrefix(p.api, "http://")},
		{"10.0.1.1:8008", strings.TrimPrefix(p.api, "http://")},
		{"0.0.0.0:5432", fmt.Sprintf("127.0.0.1:%d", p.port)},
		{"10.0.1.1:5432", fmt.Sprintf("127.0.0.1:%d", p.port)},
		{"10.0.1.0/24", "127.0.0.1/32"},
		{"10.0.0.0/16", "127.0.0.1/32"},
		{"/usr/lib/postgresql/15/bin", binaries},
		{"loop_wait: 10", "loop_wait: 2"}, // to save time
		{"/var/lib/postgresql/main", filepath.Join(dir, "data")},
	} {
		if strings.Count(config, change[0]) != 1 {
			t.Fatalf("examples/patroni/README.md does not contain %q once", change[0])
		}
		config = strings.Replace(config, change[0], change[1], 1)
	}
	config += "  parameters:\n    unix_socket_directories: " + dir + "\n"
	if err := os.WriteFile(p.config(), []byte(config), 0o644); err != nil {
		t.Fatal(err)
	}
	if os.Geteuid() == 0 { // PostgreSQL refuses to run as root
		postgres, err := user.Lookup("postgres")
		if err != nil {
			t.Fatal(err)
		}
		uid, _ := strconv.Atoi(postgres.Uid)
		gid, _ := strconv.Atoi(postgres.Gid)
		p.identity = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
		if err := os.Chown(dir, uid, gid); err != nil {
			t.Fatal(err)
		}
	}
	return p
}

func (p *patroni) config() string { return filepath.Join(p.dir, "config.yml") }

// member returns the client URL of the member that Patroni uses, according to its log.
func (p *patroni) member(t *testing.T) string {
	t.Helper()
	log, err := os.ReadFile(filepath.Join(p.dir, "log"))
	choices := regexp.MustCompile(`Selected new etcd server (\S+)`).FindAllSubmatch(log, -1)
	if len(choices) == 0 {
		t.Fatalf("the log of %s names no member: %v", p.name, err)
	}
	return string(choices[len(choices)-1][1])
}

// start starts Patroni, which starts PostgreSQL.
func (p *patroni) start(t *testing.T) {
	t.Helper()
	log, err := os.OpenFile(filepath.Join(p.dir, "log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	p.process = exec.Command("patroni", p.config())
	p.process.Dir, p.process.Stdout, p.process.Stderr = p.dir, log, log
	p.process.Env = append(os.Environ(), "HOME="+p.dir)
	// After SIGTERM, Patroni stops PostgreSQL and ends.
	p.process.SysProcAttr = &syscall.SysProcAttr{Credential: p.identity, Pdeathsig: syscall.SIGTERM}
	if err := p.process.Start(); err != nil {
		t.Fatal(err)
	}
	process, exited := p.process, make(chan struct{})
	p.exited = exited
	go func() {
		_ = process.Wait() // its log has the reason
		close(exited)
	}()
}

// kill ends Patroni and PostgreSQL at once, as if the machine had failed.
func (p *patroni) kill(t *testing.T) {
	t.Helper()
	p.killPatroni()
	if pid := p.postmaster(); pid != 0 {
		if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
			t.Errorf("cannot kill PostgreSQL of %s: %v", p.name, err)
		}
	}
}

func (p *patroni) killPatroni() {
	if p.process != nil {
		_ = p.process.Process.Kill() // it may have ended already
		<-p.exited
		p.process = nil
	}
}

// end ends Patroni, and waits until PostgreSQL has ended and uses no files.
func (p *patroni) end(t *testing.T) {
	p.killPatroni()
	if pid := p.postmaster(); pid != 0 && syscall.Kill(pid, syscall.SIGQUIT) == nil {
		err := cluster.Poll(context.Background(), limit, func() error { // the context of the test has ended
			if p.postmaster() != 0 {
				return fmt.Errorf("PostgreSQL of %s has not ended", p.name)
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	}
}

// postmaster returns the id of the first process of PostgreSQL, or 0 if PostgreSQL does not run.
func (p *patroni) postmaster() int {
	file, err := os.ReadFile(filepath.Join(p.dir, "data", "postmaster.pid"))
	if err != nil {
		return 0
	}
	first, _, _ := strings.Cut(string(file), "\n")
	pid, _ := strconv.Atoi(first)
	return pid
}

// query executes SQL statements and returns the only value of the last one.
func (p *patroni) query(t *testing.T, statements string) (value string, err error) {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	if err := p.sql.QueryRowContext(ctx, statements).Scan(&value); err != nil {
		return "", fmt.Errorf("%s: %w", p.name, err)
	}
	return value, nil
}

// timeline returns the timeline on which this server accepts writes, or 0 if it is a replica. Each
// promotion starts a new timeline.
func (p *patroni) timeline(t *testing.T) (int64, error) {
	out, err := p.query(t, "SELECT CASE WHEN pg_is_in_recovery() THEN '0' ELSE substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8) END")
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(out, 16, 64)
}

// get returns the answer of Patroni's API. The status is 200 for /primary on the primary only, and for
// /replica on a replica that runs.
func (p *patroni) get(t *testing.T, path string) (string, error) {
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, p.api+path, nil)
	if err != nil {
		return "", err
	}
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s answers %s with %s: %s", p.name, path, resp.Status, body)
	}
	return string(body), err
}

// primaries observes which servers accept writes.
type primaries struct {
	servers []*patroni
	newest  int64    // timeline of the latest primary
	owner   *patroni // the latest primary
}

// look asks each server once. It returns an error if a server accepts writes after another one was
// promoted.
func (o *primaries) look(t *testing.T) error {
	for _, p := range o.servers {
		timeline, err := p.timeline(t)
		switch {
		case err != nil || timeline == 0:
		case timeline > o.newest:
			o.newest, o.owner = timeline, p
		case p != o.owner:
			return fmt.Errorf("%s accepts writes on timeline %d, although %s was promoted on timeline %d", p.name, timeline, o.owner.name, o.newest)
		}
	}
	return nil
}

// observe looks at the servers until the returned function is called, which fails the test if there were two
// primaries at a time.
func observe(t *testing.T, servers []*patroni) (stop func()) {
	quit, result := make(chan struct{}), make(chan error, 1)
	go func() {
		o := &primaries{servers: servers}
		for {
			if err := o.look(t); err != nil {
				result <- err
				return
			}
			select {
			case <-quit:
				result <- nil
				return
			case <-time.After(200 * time.Millisecond):
			}
		}
	}()
	return func() {
		close(quit)
		if err := <-result; err != nil {
			t.Error(err)
		}
	}
}

// guide returns the block of examples/patroni/README.md that has this language and contains text.
func guide(t *testing.T, language, text string) string {
	t.Helper()
	page, err := os.ReadFile("../../examples/patroni/README.md")
	if err != nil {
		t.Fatal(err)
	}
	for i, block := range strings.Split(string(page), "```") {
		if code, ok := strings.CutPrefix(block, language+"\n"); ok && i%2 == 1 && strings.Contains(code, text) {
			// A block in a list is indented as far as its closing fence.
			indent := code[strings.LastIndex(code, "\n")+1:]
			return strings.ReplaceAll("\n"+code, "\n"+indent, "\n")[1:]
		}
	}
	t.Fatalf("examples/patroni/README.md has no block of %s with %q", language, text)
	return ""
}

// postgresBinaries returns the directory with the programs of PostgreSQL.
func postgresBinaries(t *testing.T) string {
	t.Helper()
	if link, err := exec.LookPath("postgres"); err == nil {
		if file, err := filepath.EvalSymlinks(link); err == nil {
			return filepath.Dir(file)
		}
	}
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres") // Debian has no links to them
	if len(found) == 0 {
		missing(t, "the Debian package postgresql")
	}
	return filepath.Dir(slices.Max(found))
}
