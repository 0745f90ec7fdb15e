package clients

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/tests/cluster"
)

// Two apiservers share a cluster as docs/kubernetes.md describes. One fills its quota, and recovers.
func TestKubernetesTenants(t *testing.T) {
	ca := testcert.New(t)
	admin := newControlPlaneOf(t, ca, "root")
	admin.store = admin.prepareStore(1)
	admin.store.Start(t)
	ctl := func(args ...string) string {
		t.Helper()
		out, err := command(t, cluster.Program(t), append(args, "--endpoints", admin.store.Endpoints()[0],
			"--cacert", admin.ca, "--cert", admin.client.CertFile, "--key", admin.client.KeyFile)...).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
		return string(out)
	}
	ctl("user", "add", "root", "--no-password")
	ctl("auth", "enable")
	tenant := func(name string) *controlPlane {
		ctl("role", "add", name)
		ctl("role", "grant-permission", name, "readwrite", "--prefix", "/tenants/"+name+"/")
		ctl("user", "add", name, "--no-password")
		ctl("user", "grant-role", name, name)
		ctl("quota", "set", "/tenants/"+name+"/", "--bytes", "4MB")
		p := newControlPlaneOf(t, ca, name)
		p.store = admin.store
		p.startServer("--etcd-prefix=/tenants/"+name, "--etcd-compaction-interval=0")
		return p
	}
	shop, blog := tenant("shop"), tenant("blog")

	secret := func(i int) string { return encodeSecret(fmt.Sprint("s", i), make([]byte, secretBytes)) }
	stored := 0
	cluster.Eventually(t, waitTimeout, func() error {
		_, err := shop.try(t.Context(), http.MethodPost, core+"/secrets", protobuf, secret(stored))
		if text := fmt.Sprint(err); strings.Contains(text, "500 Internal Server Error") && strings.Contains(text, "database space exceeded") &&
			strings.Contains(text, `"/tenants/shop/" has`) {
			return nil
		}
		if stored++; stored > 20 {
			t.Fatalf("no refusal after %d Secrets: %v", stored, err)
		}
		return fmt.Errorf("not refused: %v", err)
	})
	blog.create(core+"/secrets", secret(0))
	shop.call(http.MethodGet, "/readyz", "", "")
	if items := blog.list(core + "/secrets").Items; len(items) != 1 {
		t.Errorf("the other tenant has %d Secrets", len(items))
	}

	shop.call(http.MethodDelete, core+"/secrets", protobuf, "")
	if _, err := shop.try(t.Context(), http.MethodPost, core+"/secrets", protobuf, secret(0)); err == nil {
		t.Error("deleted Secrets do not count before a compaction")
	}
	revision := strings.Fields(ctl("get", "any", "-w", "fields"))[8]
	ctl("compaction", revision)
	shop.create(core+"/secrets", secret(0))
	blog.create(core+"/secrets", secret(1))
}
