package proxy

import "testing"

func TestLocate(t *testing.T) {
	for endpoint, want := range map[string]string{
		"a:1":          "tcp a:1 https://a:1",
		"::1":          "tcp [::1]:2379 https://[::1]:2379",
		"http://a/":    "tcp a:2379 http://a:2379",
		"unix:///s":    "unix /s http://localhost",
		"unixs:socket": "unix socket https://localhost",
	} {
		if network, address, url := locate(endpoint, true); network+" "+address+" "+url != want {
			t.Errorf("%s: %s %s %s, want %s", endpoint, network, address, url, want)
		}
	}
}
