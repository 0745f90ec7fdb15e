package recovery

import (
	"context"
	"net"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/base/nettimeout"
	"github.com/coordd/coordd/internal/forming/ask"
	"github.com/coordd/coordd/internal/test/probecases"
)

// Members that need TLS may have lost their data. They prevent a recovery until they are stopped, but do not
// count as available.
func TestMembersThatDoNotAnswer(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	url := "https://" + ln.Addr().String()
	n, err := datadir.ParseFounder("m1", "m1=http://127.0.0.1:1,m2=http://127.0.0.2:1,m2="+url+",m3=http://127.0.0.3:1", "", []string{"http://127.0.0.1:1"})
	c := Recovery{To: datadir.Dir{Root: t.TempDir()}}
	if err == nil {
		err = c.To.Restore(n, datadir.Options{})
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := c.Run(t.Context()); err == nil || !strings.HasPrefix(err.Error(), "cannot tell whether") || !strings.Contains(err.Error(), url) {
		t.Fatal(err)
	}
	if err := ln.Close(); err != nil {
		t.Fatal(err)
	}
	if _, _, err := c.Run(t.Context()); err != nil {
		t.Error(err)
	}
}

// hostsFile knows some names. For all others, the name server times out.
type hostsFile struct {
	nettimeout.Resolver
	listed map[string]net.IP
}

func (h hostsFile) LookupIPAddr(_ context.Context, host string) ([]net.IPAddr, error) {
	if ip := h.listed[host]; ip != nil {
		return []net.IPAddr{{IP: ip}}, nil
	}
	return nil, &net.DNSError{Name: host, Err: "i/o timeout", IsTimeout: true}
}

func TestRecoveryWithoutDNS(t *testing.T) {
	defer func(old *nettimeout.Names) { nettimeout.System = old }(nettimeout.System)
	n, err := datadir.ParseFounder("m1", "m1=http://127.0.0.1:1,m2=http://lost.test:1", "", []string{"http://127.0.0.1:1"})
	c := Recovery{To: datadir.Dir{Root: t.TempDir()}}
	if err == nil {
		err = c.To.Restore(n, datadir.Options{})
	}
	if err != nil {
		t.Fatal(err)
	}
	nettimeout.System = &nettimeout.Names{Resolver: hostsFile{}}
	if _, _, err := c.Run(t.Context()); err == nil || !strings.Contains(err.Error(), withoutDNS) {
		t.Fatal(err)
	}
	nettimeout.System = &nettimeout.Names{Resolver: hostsFile{listed: map[string]net.IP{"lost.test": net.IPv4(127, 0, 0, 1)}}}
	if _, _, err := c.Run(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestProbeCases(t *testing.T) {
	names := map[presence]string{gone: "gone", unclear: "unclear", available: "available", ahead: "ahead"}
	for _, c := range probecases.All() {
		synctest.Test(t, func(t *testing.T) {
			newest := new(source)
			newest.cluster = probecases.Cluster
			prober := ask.Prober{Network: c.Peer, Dial: c.Peer.Dial, Limit: answerTime}
			got, reason := presenceAt(t.Context(), prober, probecases.URL, newest)
			if names[got] != c.Recover || (reason != nil) != (got == unclear) {
				t.Errorf("%s: got %s (%v), want %s", c.Name, names[got], reason, c.Recover)
			}
		})
	}
}
