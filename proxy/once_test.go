package proxy_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/grpc/metadata"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/headers"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

func TestIdempotencyKeyOfAnyTextOnEachRoute(t *testing.T) {
	ctx := testnode.Context(t)
	cfg := embed.NewTestConfig(t.TempDir())
	cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
	n := must.Get(embed.Start(ctx, cfg))(t)
	t.Cleanup(func() { _ = n.Close() })
	defer http.DefaultClient.CloseIdleConnections()
	url := n.ClientURLs()[0]

	send := func(method, path, body, header, once string) error {
		r := must.Get(http.NewRequestWithContext(ctx, method, url+path, strings.NewReader(body)))(t)
		r.Header.Set(header, once)
		resp := must.Get(http.DefaultClient.Do(r))(t)
		defer resp.Body.Close()
		if resp.StatusCode >= http.StatusBadRequest {
			return fmt.Errorf("status %d", resp.StatusCode)
		}
		return nil
	}
	type route func(key, once string) error
	overJSON := func(header string) route {
		return func(key, once string) error {
			return send("POST", "/v3/kv/put", fmt.Sprintf(`{"key":%q}`, base64.StdEncoding.EncodeToString([]byte(key))), header, once)
		}
	}
	overGRPC := func(c *client.Client) route {
		return func(key, once string) error {
			_, err := c.Put(metadata.AppendToOutgoingContext(ctx, headers.IdempotencyKey, once), key, "")
			return err
		}
	}
	embedded, proxied := overGRPC(n.Client()), overGRPC(connect(t, serve(t, []*embed.Node{n}, nil)))
	for name, put := range map[string]route{
		"v1":          func(key, once string) error { return send("PUT", "/v1/kv/"+key, "", "Idempotency-Key", once) },
		"v3":          overJSON("Idempotency-Key"),
		"v3-metadata": overJSON("Grpc-Metadata-Idempotency-Key"),
		"grpc":        overGRPC(connect(t, url)),
		"proxy":       proxied,
	} {
		for i, text := range []string{"plain", "müller", "m\xfcller", "a\tb", strings.Repeat("ü", 120)} {
			key, once := fmt.Sprint(name, i), name+text
			must.OK(t, put(key, once))
			must.OK(t, put(key, once))
			if got := must.Get(n.Client().Get(ctx, key))(t).Kvs[0].Version; got != 1 {
				t.Errorf("%s: the put with %q has run %d times", name, text, got)
			}
			if err := embedded("other", once); err != errs.ErrIdempotencyKeyReused {
				t.Errorf("%s: %q is another key on another route: %v", name, text, err)
			}
		}
	}
	if err := proxied("k", strings.Repeat("ü", 128)); err != errs.ErrIdempotencyKeyInvalid {
		t.Errorf("a key of 256 bytes: %v", err)
	}
}
