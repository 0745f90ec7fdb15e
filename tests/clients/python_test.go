package clients

import (
	"net/url"
	"testing"

	"github.com/coordd/coordd/tests/cluster"
)

// debianPython sees the packages of Debian, which other interpreters do not.
const debianPython = "/usr/bin/python3"

// TestPython runs python/main.py with the prefixes of old and new versions of etcd. etcd3gw uses
// /v3alpha/ unless told otherwise.
func TestPython(t *testing.T) {
	t.Parallel()
	if command(t, debianPython, "-c", "import etcd3gw").Run() != nil {
		missing(t, "the Debian package python3-etcd3gw")
	}
	c := cluster.New(t, 3)
	for i, prefix := range []string{"/v3alpha/", "/v3beta/", "/v3/"} {
		t.Run(prefix, func(t *testing.T) {
			member, err := url.Parse(c.Members[i].ClientURL)
			if err != nil {
				t.Fatal(err)
			}
			run(t, debianPython, "python/main.py", member.Hostname(), member.Port(), prefix)
		})
	}
}
