package client

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
)

func TestHTTPProxy(t *testing.T) {
	for _, c := range []struct{ direct, answer, want string }{
		{"works", "200 OK", "direct"},
		{"fails", "200 OK", "member:2379 Basic dTpzZWNyZXQ="},
		{"hangs", "200 OK", "member:2379 Basic dTpzZWNyZXQ="},
		{"fails", "407 No", "no route; through the proxy proxy:3128: it answers 407 Proxy Authentication Required"},
		{"fails", "200 OK\r\nA: " + strings.Repeat("a", maxProxyAnswer-40), "member:2379 Basic dTpzZWNyZXQ="},
		{"fails", "200 OK\r\nA: " + strings.Repeat("a", maxProxyAnswer), "no route; through the proxy proxy:3128: its answer has too large a header"},
	} {
		synctest.Test(t, func(t *testing.T) {
			o := &options{httpProxy: http.ProxyURL(&url.URL{Scheme: "http", Host: "proxy:3128", User: url.UserPassword("u", "secret")})}
			o.dialer = func(ctx context.Context, _, address string) (net.Conn, error) {
				if address == "member:2379" && c.direct != "works" {
					if c.direct == "hangs" {
						<-ctx.Done()
					}
					return nil, errors.New("no route")
				}
				near, far := net.Pipe()
				go func() {
					defer far.Close()
					text := "direct"
					if address == "proxy:3128" {
						r, _ := http.ReadRequest(bufio.NewReader(far))
						text = "HTTP/1.1 " + c.answer + "\r\n\r\n" + r.Host + " " + r.Header.Get("Proxy-Authorization")
					}
					_, _ = io.WriteString(far, text)
				}()
				return near, nil
			}
			var got strings.Builder
			if conn, err := o.dial(t.Context(), "tcp", "member:2379"); err != nil {
				got.WriteString(err.Error())
			} else {
				_, _ = io.Copy(&got, conn)
			}
			if got.String() != c.want {
				t.Errorf("%s, %.20q: got %q, want %q", c.direct, c.answer, &got, c.want)
			}
		})
	}
}
