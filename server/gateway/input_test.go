package gateway_test

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// A request of the v3 API is understood or refused. Only a request that can do no harm may have unknown fields.
func TestUnknownNames(t *testing.T) {
	url := start(t, nil) + "/v3/"
	const put = `"success":[{"request_put":{"key":"aw=="}}]`
	for _, x := range [][3]string{
		{"kv/txn", `{"compares":[{"key":"aw=="}],` + put + `}`, `unknown field \"compares\"`},
		{"kv/txn", `{"compare":[{"key":"aw==","target":"create"}],` + put + `}`, `\"create\"`},
		{"kv/txn", `{"success":[{"request_put":{"key":"aw==","Lease":1}}]}`, `unknown field \"Lease\"`},
		{"kv/txn", `{"compare":[{"key":"aw==","mod_revision":"9"}],` + put + `}`, "set target to MOD"},
		{"kv/txn", `{"failure":[{"request_txn":{"compare":[{"key":"aw==","value":"dg=="}]}}],` + put + `}`, "set target to VALUE"},
		{"kv/txn", `{"compare":[{"key":"aw==","result":7}],` + put + `}`, "the result 7"},
		{"kv/put", `{"key":"aw==","ttl":2}`, `unknown field \"ttl\"`},
		{"kv/put", `{"key":"aw=="}{"key":"bA=="}`, "unexpected token"},
		{"kv/put?ttl=2", `{"key":"aw=="}`, "no query parameters"},
		{"kv/deleterange", `{"key":"aw==","prefix":true}`, `unknown field \"prefix\"`},
		{"lease/grant", `{"ttl":60}`, `unknown field \"ttl\"`},
		{"lease/grant", `{"TTL":"010"}`, `\"010\"`},
		{"lock/lock", `{"name":"aw==","lease_id":1}`, `unknown field \"lease_id\"`},
		{"lock/unlock", `{"header":{},"key":"aw==","token":1}`, `unknown field \"token\"`},
		{"auth/role/grant", `{"name":"r","perm":{"permType":"write","key":"aw=="}}`, `\"write\"`},
		{"kv/range", `{"key":"aw==","sort_order":"DESC"}`, `\"DESC\"`},
		{"kv/range", `{"other":1,"key":"aw==","sortOrder":"DESC"}`, `\"DESC\"`},
		{"watch", `{"create_request":{"other":1,"key":"aw==","filters":["NO_PUT"]}}`, `\"NO_PUT\"`},
	} {
		if code, body := post(t, url+x[0], x[1]); code != http.StatusBadRequest || !strings.Contains(body, x[2]) {
			t.Errorf("%s %s: %d %s", x[0], x[1], code, body)
		}
	}
	socket := dial(t, url+"kv/put?method=POST", nil)
	write(t, socket, `{"key":"aw==","ttl":2}`)
	if got := read(t, socket); !strings.Contains(got, "unknown field") {
		t.Errorf("WebSocket: %s", got)
	}

	// The transactions have the forms of lua-resty-etcd, Patroni and etcd3gw. The first shows that nothing was written.
	for _, x := range [][3]string{
		{"kv/txn", `{"compare":[{"target":"CREATE","key":"aw==","createRevision":0}],` +
			`"success":[{"requestPut":{"key":"aw==","value":"dg=="}}]}`, `"revision":"2"`},
		{"kv/txn", `{"compare":[{"target":"MOD","mod_revision":"2","key":"aw=="}],` + put + `}`, `"succeeded":true`},
		{"kv/txn", `{"compare":[{"key":"aw==","result":"EQUAL","target":"VALUE","value":""}],` + put + `,"failure":[]}`, `"succeeded":true`},
		{"kv/range?_=1", `{"other":{"a":[1]},"key":"AA==","rangeEnd":"AA==","sort_order":"DESCEND"}`, `"count":"1"`},
		{"lease/keepalive", `{"ID":9007199254740993,"TTL":60}`, `"ID":"9007199254740993"`},
		{"watch", `{"create_request":{"other":1,"key":"aw==","start_revision":-1}}`, `"canceled":true`},
		{"watch", `{"other":1,"create_request":{"key":"aw==","start_revision":-1},"cancel_request":null}`, `"canceled":true`},
		{"auth/status", " \n", `"header"`},
	} {
		if code, body := post(t, url+x[0], x[1]); code != http.StatusOK || !strings.Contains(body, x[2]) {
			t.Errorf("%s %s: %d %s", x[0], x[1], code, body)
		}
	}
}

func TestResponseReleasesWhatItHasGranted(t *testing.T) {
	url := start(t, nil) + "/v3/"
	call := func(path, request string) string {
		code, body := post(t, url+path, request)
		if code != http.StatusOK {
			t.Fatalf("%s %s: %d %s", path, request, code, body)
		}
		return body
	}
	granted := call("lease/grant", `{"ID":7,"TTL":600}`)
	call("lock/unlock", call("lock/lock", `{"name":"aw==","lease":7}`))
	call("election/resign", call("election/campaign", `{"name":"bA==","lease":7}`))
	if left := call("lease/timetolive", `{"ID":7,"keys":true}`); strings.Contains(left, `"keys"`) {
		t.Errorf("the lease still has keys: %s", left)
	}
	call("lease/revoke", granted)
}

// A parameter of /v1/kv/ that has no effect is refused, and each refusal names its cause.
func TestRefusalsOfKeys(t *testing.T) {
	base := start(t, nil)
	url := base + "/v1/kv/"
	do(t, "PUT", url+"app/a", "") // revision 2
	for _, x := range []struct {
		request string // method, path, and the name and the value of a header
		code    int
		want    string
	}{
		{"GET app/?keys", 400, "add the parameter prefix"},
		{"GET ?keys", 400, "add the parameter prefix"},
		{"GET app/?limit=10", 400, "add the parameter prefix"},
		{"GET app/?after=app/a&prefix=false", 400, "add the parameter prefix"},
		{"GET app/", 404, "add the parameter prefix"},
		{"GET app/?prefix&watch&keys", 400, "keys has no effect on a watch"},
		{"GET app/?prefix&watch&limit=1", 400, "limit has no effect on a watch"},
		{"GET app/a?watch&serializable", 400, "serializable has no effect on a watch"},
		{"GET app/?prefix&after=app/a&cursor=2-0", 400, "exclude each other"},
		{"GET app/?prefix&cursor=2-0", 400, "does not belong to this list"},
		{"GET app/a?keys=false", 200, ""},
		{"GET app/a?revision=1&revision=2", 400, "different values"},
		{"GET app/a?revision=99999999999999999999", 400, "does not fit"},
		{"GET app/?prefix&watch Last-Event-ID 9223372036854775807", 400, "must be the id of an event"},
		{"PUT app/a?lease=694d77aa9e38260f", 400, "decimal"},
		{"PUT app/a?lease=-5", 404, "lease not found"},
		{`PUT app/b If-Match "2"`, 412, "the key does not exist"},
		{`PUT app/a If-Match "1"`, 412, "another revision"},
		{`PUT app/a If-None-Match "2"`, 412, "the request excludes"},
		{`PUT app/b If-Match "0"`, 400, "send If-None-Match: *"},
	} {
		words := strings.Fields(x.request)
		resp := do(t, words[0], url+words[1], "", words[2:]...)
		if body := must.Get(io.ReadAll(resp.Body))(t); resp.StatusCode != x.code || !strings.Contains(string(body), x.want) {
			t.Errorf("%s: %d %s", x.request, resp.StatusCode, body)
		}
	}

	conn := sendOnly(t, base, "PUT /v1/kv/k HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\nno chunk", "")
	resp := must.Get(http.ReadResponse(bufio.NewReader(conn), nil))(t)
	if body := must.Get(io.ReadAll(resp.Body))(t); !strings.Contains(string(body), "has not arrived completely") {
		t.Errorf("a broken body: %s", body)
	}
}

// No parameter is octal.
func TestLeadingZero(t *testing.T) {
	base := start(t, nil)
	url := base + "/v1/kv/"
	post(t, base+"/v3/lease/grant", `{"ID":10,"TTL":600}`)
	for i := range 11 {
		do(t, "PUT", fmt.Sprintf("%sk%02d?lease=010", url, i), "")
	}
	for query, want := range map[string]string{"limit=010": "after=k09&", "revision=010": `{"revision":10,`, "keys": `"lease":"10"`} {
		if body := must.Get(io.ReadAll(do(t, "GET", url+"k?prefix&"+query, "").Body))(t); !strings.Contains(string(body), want) {
			t.Errorf("%s: %s", query, body)
		}
	}
	if body := must.Get(io.ReadAll(do(t, "PUT", url+"k?ttl=010", "").Body))(t); !strings.Contains(string(body), "leading zero") {
		t.Errorf("ttl: %s", body)
	}
}

// The path of the next page works after keys that no path could contain, also if they have the same revision.
func TestNextPageAfterLongKeys(t *testing.T) {
	url := start(t, nil)
	long := "a/" + strings.Repeat("ä", 20_000)
	keys := []string{"a/1", long + "1", long + "2", long + "3", "a/é"}
	var puts []string
	for _, key := range keys {
		puts = append(puts, `{"request_put":{"key":"`+base64.StdEncoding.EncodeToString([]byte(key))+`"}}`)
	}
	post(t, url+"/v3/kv/txn", `{"success":[`+strings.Join(puts, ",")+`]}`)
	var got []string
	for next := "/v1/kv/a/?prefix&limit=1"; next != ""; {
		var page struct {
			Keys          []struct{ Key string }
			Next, Message string
		}
		must.OK(t, json.NewDecoder(do(t, "GET", url+next, "").Body).Decode(&page))
		if len(page.Keys) != 1 || len(got) == len(keys) {
			t.Fatalf("%.100s has %d keys: %s", next, len(page.Keys), page.Message)
		}
		got = append(got, page.Keys[0].Key)
		next = page.Next
		do(t, "DELETE", url+"/v1/kv/a/?prefix", "") // the list keeps its revision
	}
	if !slices.Equal(got, keys) {
		t.Errorf("the pages have the keys %.10q", got)
	}
}

// A request that is too large gets the same refusal at each size and on each route. The client sends all of it before
// it reads.
func TestEachSizeIsRefused(t *testing.T) {
	testenv.SkipLong(t)
	url := start(t, func(c *embed.Config) { c.MaxRequestBytes = 1000 })
	const want = `"message":"etcdserver: request is too large"`
	const transport = 1000 + 512<<10 // the limit of the connection to the member
	for _, size := range []int{2000, transport, transport * 3 / 2, 8 << 20} {
		value := strings.Repeat("A", size)
		put := `{"key":"aw==","value":"` + value + `"}`
		for request, x := range map[string]struct {
			body string
			code int
		}{"PUT /v1/kv/k": {value, 413}, "POST /v3/kv/put": {put, 400}} {
			resp := must.Get(http.ReadResponse(bufio.NewReader(sendOnly(t, url, request, x.body)), nil))(t)
			if body := must.Get(io.ReadAll(resp.Body))(t); resp.StatusCode != x.code || !strings.Contains(string(body), want) {
				t.Errorf("%s with %d bytes: %d %s", request, size, resp.StatusCode, body)
			}
		}
		socket := dial(t, url+"/v3/kv/put", nil)
		write(t, socket, put)
		if got := read(t, socket); !strings.Contains(got, want) || closed(t, socket) != websocket.StatusNormalClosure {
			t.Errorf("WebSocket with %d bytes: %s", size, got)
		}
	}
}
