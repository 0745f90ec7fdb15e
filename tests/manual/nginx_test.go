package manual

// This file runs examples/nginx with the commands of its README, and causes failures around it.

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testport"
	"github.com/coordd/coordd/tests/cluster"
)

// These are the ports of the example, which the terminal replaces.
const (
	nginxPort = "8080"
	portA     = "8081"
	portB     = "8082"
	portC     = "8083"
)

func TestNginxExample(t *testing.T) {
	t.Parallel()
	testenv.Debian(t, "nginx", "nginx")
	testenv.Debian(t, "python3", "python3")
	c := cluster.New(t, 3, "--unsafe-no-fsync")
	e := newNginxExample(t, c)
	all := []string{portA, portB, portC}

	e.startInstances(all...)
	// A later step waits for render's report of an empty list, so it must not see one at its start.
	e.expect("until coordd get services/web/ --prefix | grep -q .; do sleep 0.2; done", "")
	render := e.background("coordd render")
	e.awaitFile("upstreams.conf", upstreamsOf(all...))
	nginx := e.background("nginx -e stderr -p . -c nginx.conf &")
	e.awaitUpstreams(all...)

	t.Log("An instance crashes, and is started again.")
	e.killInstance(portA)
	e.awaitUpstreams(portB, portC)
	e.startInstances(portA)
	e.awaitUpstreams(all...)

	t.Log("The leader and a supervisor are killed together.")
	c.Leader(t).Kill()
	e.signal(e.supervisors[portB], syscall.SIGKILL)
	e.awaitUpstreams(portA, portC)
	cluster.Eventually(t, waitTimeout, func() error {
		if _, err := e.get(portB); err == nil {
			return fmt.Errorf("the instance outlives its supervisor: %s", e.supervisors[portB])
		}
		return nil
	})

	t.Log("All instances are gone, and nginx would refuse an empty list.")
	e.killInstance(portA)
	e.killInstance(portC)
	e.awaitReport(render, "error calling list")
	e.startInstances(all...)
	e.awaitUpstreams(all...)

	t.Log("Somebody registers an invalid address, and render is killed and started again.")
	e.cause("coordd put")
	e.awaitReport(render, "invalid port")
	e.signal(render, syscall.SIGKILL)
	<-render.done
	render = e.background("coordd render")
	e.awaitReport(render, "invalid port")
	if file := e.readFile("upstreams.conf"); !e.validFiles().MatchString(file) {
		t.Errorf("render has written a broken file:\n%s", file)
	}
	e.cause("coordd del")

	// Only an instance that still responds shows that nginx has loaded the last file, because nginx skips dead ones.
	t.Log("An instance becomes unhealthy, and recovers. Then another one becomes unhealthy.")
	e.cause("rm www/")
	e.awaitUpstreams(portB, portC)
	e.cause("touch www/")
	e.expect("rm www/"+portC+"/healthy", "")
	e.awaitUpstreams(portA, portB)
	must.Get(e.get(portC))(t)

	if loaded := e.readFile("loaded"); !e.validFiles().MatchString(loaded) {
		t.Errorf("nginx was asked to load a broken file:\n%s", loaded)
	}
	if strings.Contains(nginx.text("stderr"), "[emerg]") {
		t.Errorf("nginx has refused a file:\n%s", nginx.text("stderr"))
	}
}

// nginxExample is a terminal in a copy of examples/nginx.
type nginxExample struct {
	*terminal
	supervisors map[string]*process // the last coordd run of each port
}

// newNginxExample copies the example, with two additions: each instance writes its process id to a file, and each reload
// appends the upstreams to the file "loaded".
func newNginxExample(t *testing.T, c *cluster.Cluster) *nginxExample {
	port := testport.Reserve(t, 4)
	x := newTerminal(t, strings.Join(c.Endpoints(), ","),
		nginxPort, strconv.Itoa(port),
		portA, strconv.Itoa(port+1),
		portB, strconv.Itoa(port+2),
		portC, strconv.Itoa(port+3),
		"-- python3", `-- sh -c 'echo $$ > "$0"; exec "$@"' "$port.pid" python3`,
		"--reload '", "--reload 'cat upstreams.conf >> loaded && ",
	)
	for _, name := range []string{"instance.sh", "nginx.conf", "upstreams.tmpl"} {
		x.copyFile("examples/nginx/"+name, name)
	}
	return &nginxExample{x, map[string]*process{}}
}

// background starts the README's command that begins with prefix, and keeps its standard error.
func (e *nginxExample) background(prefix string) *process {
	e.t.Helper()
	command := strings.TrimSuffix(readPassage(e.t, "examples/nginx/README.md", "Start").code(prefix), " &")
	command, _, _ = strings.Cut(command, " 2> ")
	p := e.start(e.adapt(command))
	e.t.Cleanup(func() {
		if e.t.Failed() {
			e.t.Log(p)
		}
	})
	return p
}

// cause runs the command of the README's table that begins with prefix. It repeats the command, which can fail during
// an election.
func (e *nginxExample) cause(prefix string) {
	e.t.Helper()
	s := step{command: readPassage(e.t, "examples/nginx/README.md", "Cause failures").code(prefix)}
	cluster.Eventually(e.t, waitTimeout, func() error { return e.run(s) })
}

func (e *nginxExample) startInstances(ports ...string) {
	e.t.Helper()
	for _, port := range ports {
		e.supervisors[port] = e.background("./instance.sh " + port)
	}
}

// killInstance kills an HTTP server, and waits for the end of its supervisor.
func (e *nginxExample) killInstance(port string) {
	e.t.Helper()
	pid := must.Get(strconv.Atoi(strings.TrimSpace(e.readFile(e.adapt(port) + ".pid"))))(e.t)
	must.OK(e.t, syscall.Kill(pid, syscall.SIGKILL))
	<-e.supervisors[port].done
}

// awaitUpstreams waits until the file has exactly these instances, and nginx sends requests to exactly these.
func (e *nginxExample) awaitUpstreams(ports ...string) {
	e.t.Helper()
	e.awaitFile("upstreams.conf", upstreamsOf(ports...))
	want := strings.Fields(e.adapt(strings.Join(ports, " ")))
	slices.Sort(want)
	cluster.Eventually(e.t, waitTimeout, func() error {
		responders := map[string]bool{}
		for range 6 { // two rounds over three instances
			body, err := e.get(nginxPort)
			if err != nil {
				return err
			}
			responders[body] = true
		}
		if got := slices.Sorted(maps.Keys(responders)); !slices.Equal(got, want) {
			return fmt.Errorf("nginx has responded with %q, want %q", got, want)
		}
		return nil
	})
}

// get returns the front page of the server at a port of the example.
func (e *nginxExample) get(port string) (string, error) {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: waitTimeout}
	r, err := client.Get("http://127.0.0.1:" + e.adapt(port))
	if err != nil {
		return "", err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	return strings.TrimSpace(string(body)), err
}

// validFiles returns a pattern for one or more complete files, each of which has instances and nothing else.
func (e *nginxExample) validFiles() *regexp.Regexp {
	ports := e.adapt(portA + "|" + portB + "|" + portC)
	return regexp.MustCompile(`^(upstream web \{\n(  server 127\.0\.0\.1:(` + ports + `);\n)+\}\n)+$`)
}

// upstreamsOf returns the file that the template gives for some instances.
func upstreamsOf(ports ...string) string {
	return "upstream web {\n  server 127.0.0.1:" + strings.Join(ports, ";\n  server 127.0.0.1:") + ";\n}\n"
}

// copyFile copies a file of the repository into the terminal's directory, with the addresses of the test.
func (x *terminal) copyFile(from, to string) {
	x.t.Helper()
	mode := must.Get(os.Stat(filepath.Join(root, from)))(x.t).Mode()
	must.OK(x.t, os.WriteFile(filepath.Join(x.dir, to), []byte(x.adapt(read(x.t, from))), mode))
}

// readFile returns a file of the terminal's directory, or why it cannot be read.
func (x *terminal) readFile(name string) string {
	text, err := os.ReadFile(filepath.Join(x.dir, name))
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// awaitFile waits until a file of the terminal's directory has a text, with the addresses of the test.
func (x *terminal) awaitFile(name, text string) {
	x.t.Helper()
	want := x.adapt(text)
	cluster.Eventually(x.t, waitTimeout, func() error {
		if got := x.readFile(name); got != want {
			return fmt.Errorf("%s has:\n%s\nwant:\n%s", name, got, want)
		}
		return nil
	})
}

// awaitReport waits until the standard error of a process contains a text.
func (x *terminal) awaitReport(p *process, text string) {
	x.t.Helper()
	cluster.Eventually(x.t, waitTimeout, func() error {
		if !strings.Contains(p.text("stderr"), text) {
			return fmt.Errorf("%s\nwant on stderr: %s", p, text)
		}
		return nil
	})
}
