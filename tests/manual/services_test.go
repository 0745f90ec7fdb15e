package manual

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testport"
	"github.com/coordd/coordd/tests/cluster"
)

// The sections of the page build on each other.
func TestServices(t *testing.T) {
	t.Parallel()
	testenv.Debian(t, "nginx", "nginx")
	testenv.Debian(t, "python3", "python3")
	c := cluster.New(t, 1, "--unsafe-no-fsync")
	c.AwaitLevel(t)
	port := testport.Reserve(t, 2)
	x := newTerminal(t, c.Members[0].ClientURL,
		"8080;", fmt.Sprint(port, ";"),
		"8081", strconv.Itoa(port+1),
		// The service needs some time to start, and the output of the page has the page's port.
		"coordd get services/web/ --prefix", fmt.Sprintf("until coordd get services/web/ --prefix | sed s/:%d/:8081/ | grep .; do sleep 0.2; done", port+1),
		"systemctl reload", "echo reloaded",
		"/etc/nginx/conf.d", "nginx",
		"/etc/nginx", "nginx",
		"nginx -t", `nginx -e stderr -p "$1" -t`,
	)
	must.OK(t, os.Mkdir(filepath.Join(x.dir, "nginx"), 0o700))
	x.copyFile("examples/nginx/nginx.conf", "nginx/nginx.conf")

	var running []*process
	for _, s := range sections(t, "docs/services.md", "sh", "console") {
		running = append(running, x.followAndKeep(s.blocks...)...)
	}
	settings, instance, upstreams := running[0], running[1], running[2]

	x.expect("coordd put config/app/color red", "OK")
	x.awaitFile("app.json", `{"color": "red", "workers": 4}`+"\n")
	x.awaitReport(settings, "reloaded app")
	x.expect("coordd put config/app/workers many", "OK")
	x.awaitReport(settings, "--check failed")
	x.expect("cat app.json", `{"color": "red", "workers": 4}`)

	x.awaitReport(upstreams, "reloaded nginx")
	x.signal(instance, syscall.SIGTERM)
	x.awaitSuccess(instance)
	x.expect("coordd get services/web/a", "")
	x.awaitFile("nginx/upstreams.conf", upstreamsOf("8081"))
}
