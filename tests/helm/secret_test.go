package helm

import (
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/pkg/transport"
)

// coordd runs that program on the machine of the user. A port of store-0 is forwarded to it.
func (s *site) coordd(args ...string) string {
	s.t.Helper()
	cmd := exec.CommandContext(s.t.Context(), s.program, args...)
	cmd.Dir = s.home
	cmd.Env = []string{"COORDD_ENDPOINTS=" + s.address("store-0", 2379), "COORDD_DIAL_TIMEOUT=1m", "COORDD_COMMAND_TIMEOUT=1m"}
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.t.Fatalf("coordd %q: %v\n%s", args, err, out)
	}
	return string(out)
}

// withSecret installs the chart with a secret, changes that, recovers the cluster, and removes members.
func withSecret(s *site) {
	s.login = nil
	install := s.commands("Install")
	install[2] += " --set-json 'extraArgs=[\"--unsafe-no-fsync\",\"--heartbeat-interval=50\",\"--election-timeout=500\"]'"
	s.run(install...)
	s.serves(3)
	s.refused(upgrade+"--set clusterSecret.name=", "cannot change pod by pod")

	s.run("coordd secret add cluster.secret", install[1])
	for i := range 3 {
		s.run(fmt.Sprintf("kubectl exec -it store-%d -- coordd version", i)) // brings the volumes up to date
	}
	s.run("coordd credentials shop --prefix /shop/ --out shop/ --secret-file cluster.secret") // needs the new secret on all members
	dir := filepath.Join(s.home, "shop")
	shop, err := transport.TLSOptions{TrustedCAFile: dir + "/ca.pem", CertFile: dir + "/cert.pem", KeyFile: dir + "/key.pem"}.Client()
	must.OK(s.t, err)
	for _, name := range []string{"store", "store.secret.svc", "store.secret.svc.cluster.local", "store-0.store-members.secret.svc"} {
		conn, err := net.Dial("tcp", s.address("store-0", 2379))
		must.OK(s.t, err)
		_, err = shop.Handshake(s.t.Context(), conn, name)
		conn.Close()
		must.OK(s.t, err)
	}

	s.lose("store-0", "store-1")
	s.rebuild(s.plan(""))
	recovered := s.serves(3)
	s.run(upgrade + "--set replicas=1")
	s.continues(recovered, 1)
}

// addSecret adds a secret to a release without TLS.
func addSecret(s *site) {
	s.login = nil
	install := s.commands("Install")
	plain, _, _ := strings.Cut(install[2], ",clusterSecret")
	s.run(install[0], install[1], plain+" --set insecure=true,extraArgs={--unsafe-no-fsync}", install[3])
	first := s.serves(3)
	s.follow("Add a cluster secret to a release")
	s.continues(first, 3)
	if out := s.run("kubectl exec -it store-0 -- coordd auth status"); !strings.Contains(out, "Status: true") {
		s.t.Errorf("authentication is off: %s", out)
	}
}

// The user of the pods can read the secret, with and without a group for volumes.
func TestModeOfSecret(t *testing.T) {
	for values, mode := range map[string]int{"": 0o440, ",podSecurityContext=null": 0o444} {
		objects := render(t, "store", "--set=clusterSecret.name=s"+values)
		for _, name := range []string{"StatefulSet/store", "Job/store-setup"} {
			if volumes := fmt.Sprint(at(objects[name], "spec", "template", "spec", "volumes")); !strings.Contains(volumes, fmt.Sprint("defaultMode:", mode)) {
				t.Errorf("%q: %s has the volumes %s", values, name, volumes)
			}
		}
	}
}
