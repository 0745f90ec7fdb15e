package gateway_test

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
)

// openAPI is api/openapi.json, as far as the test uses it.
type openAPI struct {
	Paths map[string]map[string]struct {
		Responses map[string]struct {
			Content map[string]struct{ Schema schema }
		}
	}
	Components struct {
		Schemas   map[string]schema
		Responses map[string]struct {
			Content map[string]struct{ Schema schema }
		}
	}
}

type schema struct {
	Ref        string `json:"$ref"`
	Type       string
	Enum       []string
	Required   []string
	Properties map[string]schema
	Items      *schema
}

// check returns an error if a JSON value does not have the schema.
func (d *openAPI) check(s schema, v any, where string) error {
	if name, ok := strings.CutPrefix(s.Ref, "#/components/schemas/"); ok {
		return d.check(d.Components.Schemas[name], v, where+" ("+name+")")
	}
	kind := ""
	switch v := v.(type) {
	case map[string]any:
		kind = "object"
		for name, value := range v {
			field, ok := s.Properties[name]
			if !ok {
				return fmt.Errorf("%s has an unknown field %s", where, name)
			}
			if err := d.check(field, value, where+"."+name); err != nil {
				return err
			}
		}
		for _, name := range s.Required {
			if v[name] == nil {
				return fmt.Errorf("%s has no field %s", where, name)
			}
		}
	case []any:
		kind = "array"
		for _, e := range v {
			if s.Items == nil {
				break
			}
			if err := d.check(*s.Items, e, where+"[]"); err != nil {
				return err
			}
		}
	case string:
		kind = "string"
		if len(s.Enum) > 0 && !strings.Contains(" "+strings.Join(s.Enum, " ")+" ", " "+v+" ") {
			return fmt.Errorf("%s is %q, not one of %q", where, v, s.Enum)
		}
	case float64:
		kind = "integer"
	case bool:
		kind = "boolean"
	}
	if kind != s.Type {
		return fmt.Errorf("%s is of type %s, not %s", where, kind, s.Type)
	}
	return nil
}

// TestOpenAPI calls a member at each path of api/openapi.json, and compares the responses with it.
func TestOpenAPI(t *testing.T) {
	data, err := os.ReadFile("../../api/openapi.json")
	if err != nil {
		t.Fatal(err)
	}
	var doc openAPI
	if err := json.Unmarshal(data, &doc); err != nil {
		t.Fatal(err)
	}
	url := start(t, nil)
	tested := map[string]bool{}
	for _, x := range []struct {
		method, path, body string
		code               int
	}{
		{"put", "/v1/kv/{key}", "v", 200},
		{"get", "/v1/kv/{key}?prefix", "", 200},
		{"get", "/v1/kv/none", "", 404},
		{"delete", "/v1/kv/{key}", "", 200},
		{"post", "/v3/kv/put", `{"key":"aw==","value":"dg=="}`, 200},
		{"post", "/v3/kv/range", `{"key":"aw=="}`, 200},
		{"post", "/v3/kv/txn", `{"success":[{"request_range":{"key":"aw=="}},{"request_txn":{"failure":[{"request_put":{"key":"aw==","prev_kv":true}}]}}]}`, 200},
		{"post", "/v3/watch", `{"create_request":{"key":"aw==","start_revision":"2"}}`, 200},
		{"post", "/v3/kv/deleterange", `{"key":"aw==","prev_kv":true}`, 200},
		{"post", "/v3/kv/compaction", `{"revision":"2"}`, 200},
		{"post", "/v3/lease/grant", `{"TTL":"60","ID":"77"}`, 200},
		{"post", "/v3/lease/keepalive", `{"ID":"77"}`, 200},
		{"post", "/v3/lease/timetolive", `{"ID":"77","keys":true}`, 200},
		{"post", "/v3/kv/lease/timetolive", `{"ID":"77"}`, 200},
		{"post", "/v3/lease/leases", `{}`, 200},
		{"post", "/v3/kv/lease/leases", `{}`, 200},
		{"post", "/v3/lease/revoke", `{"ID":"77"}`, 200},
		{"post", "/v3/kv/lease/revoke", `{"ID":"77"}`, 404},
		{"post", "/v3/cluster/member/list", `{}`, 200},
		{"post", "/v3/cluster/member/add", `{"peerURLs":["http://127.0.0.1:1"],"isLearner":true}`, 200},
		{"post", "/v3/cluster/member/update", `{"ID":"12","peerURLs":["http://127.0.0.1:2"]}`, 404},
		{"post", "/v3/cluster/member/promote", `{"ID":"12"}`, 404},
		{"post", "/v3/cluster/member/remove", `{"ID":"12"}`, 404},
		{"post", "/v3/maintenance/alarm", `{"action":"ACTIVATE","memberID":"7","alarm":"CORRUPT"}`, 200},
		{"post", "/v3/maintenance/status", `{}`, 200},
		{"post", "/v3/maintenance/alarm", `{"action":"DEACTIVATE","memberID":"7","alarm":"CORRUPT"}`, 200},
		{"post", "/v3/maintenance/defragment", `{}`, 200},
		{"post", "/v3/maintenance/hash", `{}`, 200},
		{"post", "/v3/maintenance/hashkv", `{}`, 200},
		{"post", "/v3/maintenance/snapshot", `{}`, 200},
		{"post", "/v3/maintenance/transfer-leadership", `{"targetID":"5"}`, 400},
		{"post", "/v3/maintenance/downgrade", `{"action":"CANCEL"}`, 200},
		{"post", "/v3/auth/status", `{}`, 200},
		{"post", "/v3/auth/role/add", `{"name":"r"}`, 200},
		{"post", "/v3/auth/role/grant", `{"name":"r","perm":{"key":"aw==","permType":"READ"}}`, 200},
		{"post", "/v3/auth/role/get", `{"role":"r"}`, 200},
		{"post", "/v3/auth/role/list", `{}`, 200},
		{"post", "/v3/auth/role/revoke", `{"role":"r","key":"aw=="}`, 200},
		{"post", "/v3/auth/user/add", `{"name":"u","options":{"no_password":true}}`, 200},
		{"post", "/v3/auth/user/grant", `{"user":"u","role":"r"}`, 200},
		{"post", "/v3/auth/user/get", `{"name":"u"}`, 200},
		{"post", "/v3/auth/user/list", `{}`, 200},
		{"post", "/v3/auth/user/changepw", `{"name":"x","password":"q"}`, 400},
		{"post", "/v3/auth/user/revoke", `{"name":"u","role":"r"}`, 200},
		{"post", "/v3/auth/role/delete", `{"role":"r"}`, 200},
		{"post", "/v3/auth/user/delete", `{"name":"u"}`, 200},
		{"post", "/v3/auth/authenticate", `{"name":"u","password":"q"}`, 400},
		{"post", "/v3/auth/enable", `{}`, 400},
		{"post", "/v3/auth/disable", `{}`, 200},
		{"post", "/v3/lock/lock", `{"name":"bA=="}`, 200},
		{"post", "/v3/lock/unlock", `{"key":"bA=="}`, 200},
		{"post", "/v3/election/campaign", `{"name":"ZQ==","value":"dg=="}`, 200},
		{"post", "/v3/election/leader", `{"name":"ZQ=="}`, 200},
		{"post", "/v3/election/observe", `{"name":"ZQ=="}`, 200},
		{"post", "/v3/election/proclaim", `{}`, 400},
		{"post", "/v3/election/resign", `{}`, 400},
	} {
		resp := do(t, strings.ToUpper(x.method), url+strings.ReplaceAll(x.path, "{key}", "k"), x.body)
		if resp.StatusCode != x.code {
			t.Errorf("%s %s: status %d, want %d", x.method, x.path, resp.StatusCode, x.code)
		}
		path, _, _ := strings.Cut(strings.Replace(x.path, "none", "{key}", 1), "?")
		tested[x.method+path] = true
		want := doc.Paths[path][x.method].Responses["200"].Content["application/json"].Schema
		if resp.StatusCode != 200 {
			want = doc.Components.Responses["Error"].Content["application/json"].Schema
		}
		var v any
		if err := json.NewDecoder(resp.Body).Decode(&v); err != nil {
			t.Errorf("%s: %v", x.path, err)
		} else if err := doc.check(want, v, x.path); err != nil {
			t.Error(err)
		}
		_ = resp.Body.Close()
	}
	for path, methods := range doc.Paths {
		for method := range methods {
			if !tested[method+path] {
				t.Errorf("%s %s is not tested", method, path)
			}
		}
	}
}
