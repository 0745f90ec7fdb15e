package helm

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

const upgrade = "helm upgrade store examples/helm/coordd --reuse-values "

// TestOnKubernetes runs each story in a namespace of its own. They mostly wait, so all run at the same time.
func TestOnKubernetes(t *testing.T) {
	testenv.SkipLong(t)
	testenv.Helm(t)
	// A member recognizes a container by the name of its parent, and doctor then gives the steps for containers.
	write(t, "/proc/self/comm", "containerd-shim")
	k := startKubernetes(t)
	var wg sync.WaitGroup
	stories := map[string]func(*site){
		"scaling": scaling, "volumes": volumes, "rollback": rollback, "plain": plain,
		"secret": withSecret, "adding": addSecret, "password": onlyPassword,
		"quorum": lostQuorum, "empty": lostVolumes, "time": pointInTime, "crash": crashLoop,
		"refusal": refusal, "directory": newDirectory, "earlier": fromLastRelease,
	}
	maps.Copy(stories, takeovers())
	for name, story := range stories {
		wg.Go(func() {
			t.Run(name, func(t *testing.T) {
				story(newSite(t, k, name))
			})
		})
	}
	wg.Wait()
}

// continues checks that the cluster of first has n voters, and its data.
func (s *site) continues(first state, n int) state {
	s.t.Helper()
	now := s.serves(n)
	if now.Header != first.Header {
		s.t.Fatalf("cluster %+v has replaced %+v", now, first)
	}
	return now
}

func scaling(s *site) {
	s.follow(tlsInstall)
	first := s.serves(3)
	s.follow("Add members")
	s.continues(first, 5)
	s.checkSecurity()
	s.refused(upgrade+`--set replicas=3 --set-json 'offline.args=["version"]'`, "keep replicas at 5")
	s.refused(upgrade+"--set tls.peers.enabled=false", "cannot change pod by pod")

	remove := s.commands("Remove members")
	s.refused(remove[0]+" --set auth.secret=missing,hook.timeoutSeconds=1", "pre-upgrade hooks failed")
	s.continues(first, 5)
	deletion := "kubectl delete pvc --namespace scaling data-store-3 data-store-4"
	if notes := s.run(remove[0]); !strings.Contains(notes, deletion) {
		s.t.Errorf("the notes lack %q:\n%s", deletion, notes)
	}
	s.continues(first, 3)
	s.refused(upgrade+"--set replicas=5", deletion)
	s.run(remove[1], upgrade+"--set replicas=5 --dry-run=server")
}

// checkSecurity checks who is let in, and that a member uses a renewed certificate.
func (s *site) checkSecurity() {
	for args, want := range map[string]string{"get greeting": "user name is empty", "get greeting --user root --cert= --key=": "certificate"} {
		cluster.Eventually(s.t, waitTimeout, func() error {
			if out, err := s.exec("store-0", strings.Fields(args)...); err == nil {
				s.t.Fatalf("%s has succeeded: %s", args, out)
			} else if !strings.Contains(out, want) {
				return err
			}
			return nil
		})
	}
	cert, err := s.secretValue("store-clients-tls", "tls.crt") // which users copy to their applications
	must.OK(s.t, err)
	key, err := s.secretValue("store-clients-tls", "tls.key")
	must.OK(s.t, err)
	pair, err := tls.X509KeyPair([]byte(cert), []byte(key))
	must.OK(s.t, err)
	config := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{pair}}
	config.RootCAs.AppendCertsFromPEM(read(s.t, s.ca.File))
	// shows connects to a port of store-0 with a name that the certificate there must have.
	shows := func(port int, name string) *x509.Certificate {
		config.ServerName = name
		conn, err := tls.Dial("tcp", s.address("store-0", port), config)
		must.OK(s.t, err)
		defer conn.Close()
		if port == 2380 {
			if _, err := conn.Read(make([]byte, 1)); err == nil || !strings.Contains(err.Error(), "bad certificate") {
				s.t.Errorf("the certificate of a client must not open the port for members: %v", err)
			}
		}
		return conn.ConnectionState().PeerCertificates[0]
	}
	member := "store-0.store-members." + s.namespace + ".svc"
	shows(2379, "store."+s.namespace+".svc")
	for port, secret := range map[int]string{2379: "store-clients-tls", 2380: "store-peers-tls"} {
		renewed := s.issue(secret, shows(port, member).DNSNames...)
		_, err := s.exec("store-0", "version") // brings the volumes up to date
		must.OK(s.t, err)
		if got := shows(port, member).SerialNumber; got.Cmp(renewed.Serial) != 0 {
			s.t.Errorf("port %d has the certificate %v, want %v", port, got, renewed.Serial)
		}
	}
}

func volumes(s *site) {
	s.follow(tlsInstall)
	first := s.serves(3)
	s.follow("Monitoring")
	s.follow("Replace a lost volume")
	cluster.Eventually(s.t, waitTimeout, func() error {
		now, err := s.members()
		for _, m := range now.Members {
			if m.Name == "store-1" && !strings.Contains(fmt.Sprint(first.Members), fmt.Sprint(m.ID)) {
				return nil
			}
		}
		return fmt.Errorf("store-1 is not replaced: %+v, %v", now, err)
	})
	s.continues(first, 3)

	again := s.commands("Install again")
	s.run(again[:2]...)
	s.awaitNoMembers()
	s.refused(again[2]+" --set replicas=1", "kubectl delete pvc --namespace volumes data-store-1 data-store-2")
	s.run(again[2])
	s.continues(first, 3)
}

func (s *site) awaitNoMembers() { s.awaitNoPods("app.kubernetes.io/component=member") }

func (s *site) awaitNoPods(selector string) {
	cluster.Eventually(s.t, waitTimeout, func() error {
		var pods struct{ Items []pod }
		if err := s.call(http.MethodGet, s.path("pods?labelSelector="+selector), "", &pods); err != nil || len(pods.Items) > 0 {
			return fmt.Errorf("%d pods: %v", len(pods.Items), err)
		}
		return nil
	})
}

// awaitLog waits for a text in the log of a pod, after an offset.
func (s *site) awaitLog(name string, offset int, text string) {
	s.t.Helper()
	cluster.Eventually(s.t, waitTimeout, func() error {
		if !strings.Contains(s.log(name)[offset:], text) {
			return fmt.Errorf("%s has not logged %q", name, text)
		}
		return nil
	})
}

// rollback grows a single member to three, goes back, and grows again.
func rollback(s *site) {
	install := s.commands(tlsInstall)
	install[1] += " --set replicas=1"
	s.run(install...)
	first := s.serves(1)
	s.run(upgrade + "--set replicas=3")
	s.continues(first, 3)
	s.run("helm rollback store 1")
	s.continues(first, 1)
	logged := len(s.log("store-1"))
	s.run("helm rollback store 2")
	s.awaitLog("store-1", logged, "permanently removed")
	s.insist(s.t, http.MethodGet, s.path("pods/store-2"), "", nil) // it may be created later than store-1
	for _, name := range []string{"store-1", "store-2"} {
		s.run("kubectl delete pvc data-"+name, "kubectl delete pod "+name)
	}
	s.continues(first, 3)
}

// onlyPassword scales a release whose new members must be announced, because they have no certificates.
func onlyPassword(s *site) {
	s.run("kubectl create secret generic store-root --from-file password",
		"helm install store examples/helm/coordd --set image.repository=coordd,image.tag=v1,replicas=1 "+
			"--set insecure=true,auth.enabled=true,auth.secret=store-root",
		"kubectl exec -it store-0 -- coordd put greeting hello --user root")
	first := s.serves(1)
	s.run(upgrade + "--set replicas=3 --wait")
	s.continues(first, 3)

	// Scaling down also removes a member whose pod has never joined.
	s.run("kubectl exec -it store-0 -- coordd member add store-3 --user root --peer-urls http://store-3.store-members.password.svc:2380",
		upgrade+"--set replicas=1")
	s.continues(first, 1)
}

// plain begins without any protection, and then adds TLS from existing Secrets.
func plain(s *site) {
	s.run("helm install store examples/helm/coordd --set image.repository=coordd,image.tag=v1,insecure=true",
		"kubectl exec -it store-0 -- coordd put greeting hello")
	first := s.serves(3)
	// This command needs a temporary directory.
	s.run("kubectl exec -it store-0 -- coordd snapshot save - --for-etcd 3.6 --endpoints http://store-0.store-members.plain.svc:2379")
	s.issue("own", "*.store-members.plain.svc")
	secure := upgrade + "--set tls.peers.enabled=true,tls.peers.secret=own,tls.clients.enabled=true,tls.clients.secret=own,tls.clients.requireCertificate=false"
	stop := `--set-json 'offline.args=["version"]'`
	s.refused(secure, stop)
	s.run(secure + " " + stop)
	s.awaitNoMembers()
	s.run(upgrade + "--set-json 'offline.args=[]'")
	cluster.Eventually(s.t, waitTimeout, func() error {
		if now := s.continues(first, 3); strings.Contains(fmt.Sprint(now), "http://") {
			return fmt.Errorf("a member has its old URL: %+v", now)
		}
		return nil
	})
}
