package embed

import (
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/pkg/userfile"
)

func TestPreviewFindsTheMembersOfTheStart(t *testing.T) {
	cfgs := newMembers(t, 2)
	var records []dnsmessage.SRVResource
	for i, c := range cfgs {
		port := c.PeerListeners[0].Addr().(*net.TCPAddr).Port
		target := dnsmessage.MustNewName(fmt.Sprintf("host%d.test.", i))
		records = append(records, dnsmessage.SRVResource{Port: uint16(port), Target: target})
		c.DiscoverySRV = "cluster.test"
	}
	serveDNS(t, "_etcd-server._tcp.cluster.test.", records)
	preview := func() (*Config, error) {
		c := cfgs[0].Preview(t.Context(), userfile.WorkDir{})
		return c, c.PreviewDiscovery(t.Context())
	}
	seen := must.Get(preview())(t)
	if files, _ := os.ReadDir(seen.Dir); len(files) > 0 {
		t.Errorf("the preview has created %v", files)
	}
	list := must.Get(startAll(t, cfgs)[0].Client().MemberList(testContext(t)))(t)
	for _, m := range list.Members {
		if !strings.Contains(seen.InitialCluster, m.PeerURLs[0]) ||
			m.Name == seen.Name && !slices.Equal(m.PeerURLs, seen.AdvertisePeerURLs) {
			t.Errorf("the cluster has %v, but the preview has %v in %s", m, seen.AdvertisePeerURLs, seen.InitialCluster)
		}
	}
	cfgs[0].DiscoverySRV = "no-longer.test"
	if seen, err := preview(); err == nil || !slices.Equal(seen.AdvertisePeerURLs, cfgs[0].AdvertisePeerURLs) {
		t.Errorf("without records, got %v and %v", seen.AdvertisePeerURLs, err)
	}
}
