package ownaddr

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// lateDNS knows the name pod from the given time on.
type lateDNS time.Time

func (d lateDNS) LookupNetIP(_ context.Context, _, host string) ([]netip.Addr, error) {
	if host == "pod" && time.Now().After(time.Time(d)) {
		host = "10.0.0.1"
	}
	a, err := netip.ParseAddr(host)
	if err != nil {
		return nil, errors.New("no such host")
	}
	return []netip.Addr{a}, nil
}

func TestRespell(t *testing.T) {
	for _, c := range []struct{ cluster, advertised, want string }{
		{"m=http://pod:1,", "http://10.0.0.1:1", "[http://pod:1]"},
		{"m=http://[0::0001]:1", "http://[::1]:1", "[http://[0::0001]:1]"},
		{"m=http://NEW:1", "http://new:1", "[http://NEW:1]"},
		{"m=http://pod:1", "http://10.0.0.2:1", "[http://10.0.0.2:1]"},
		{"m=http://pod:1", "http://pod:2", "[http://pod:2]"},
		{"m=http://pod:1", "https://pod:1", "[https://pod:1]"},
		{"m=http://pod:1,m=http://pod:2", "http://pod:1", "[http://pod:1]"},
		{"m=http://typo:1", "http://10.0.0.1:1", "no such host"},
	} {
		synctest.Test(t, func(t *testing.T) {
			got := fmt.Sprint(Respell(t.Context(), lateDNS(time.Now().Add(10*time.Second)), "m", c.cluster, []string{c.advertised}))
			if !strings.Contains(got, c.want) {
				t.Errorf("%+v: got %s", c, got)
			}
		})
	}
}

// slowDNS answers each question after 20 s, with the same address.
type slowDNS struct{}

func (slowDNS) LookupNetIP(ctx context.Context, _, _ string) ([]netip.Addr, error) {
	select {
	case <-time.After(20 * time.Second):
		return []netip.Addr{netip.MustParseAddr("10.0.0.1")}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func TestRespellWithSlowDNS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		got, err := Respell(t.Context(), slowDNS{}, "m", "m=http://pod:1", []string{"http://alias:1"})
		if fmt.Sprint(got) != "[http://pod:1]" {
			t.Errorf("got %v, %v", got, err)
		}
	})
}
