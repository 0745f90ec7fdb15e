package gateway_test

import (
	"encoding/json"
	"strings"
	"testing"
)

// The steps build on each other. The code and the message are those of etcd.
func TestOrdinaryOutcomes(t *testing.T) {
	url := start(t, nil)
	const ended = `{"name":"am9icw==","lease":9}`
	for _, c := range []struct {
		path, request   string
		status, code    int
		reason, message string
	}{
		{"lock/lock", ended, 404, 2, "lease_not_found", "etcdserver: requested lease not found"},
		{"election/campaign", ended, 404, 2, "lease_not_found", "etcdserver: requested lease not found"},
		{"lease/revoke", `{"ID":9}`, 404, 5, "lease_not_found", "etcdserver: requested lease not found"},
		{"election/leader", ended, 404, 2, "election_no_leader", "election: no leader"},
		{"election/proclaim", `{"leader":{"key":"am9icy85","rev":2}}`, 400, 2, "election_not_leader", "election: not leader"},
		{"election/resign", `{}`, 400, 2, "", `"leader" field must be provided`},
		{"lease/grant", `{"ID":1,"TTL":600}`, 200, 0, "", ""},
		{"lease/grant", `{"ID":1,"TTL":600}`, 400, 9, "lease_exists", "etcdserver: lease already exists"},
		{"lock/lock", `{"name":"am9icw==","lease":1,"limit":2}`, 200, 0, "", ""},
		{"lock/lock", `{"name":"am9icw==","try":true}`, 400, 9, "lock_mixed_limits", "lock: other sessions"},
		{"kv/range", `{"key":"YQ==","revision":99}`, 400, 11, "future_revision", "etcdserver: mvcc: required"},
		{"auth/user/add", `{"name":"root","password":"` + strings.Repeat("x", 73) + `"}`, 400, 2, "", "bcrypt: password"},
		{"auth/user/add", `{"name":"root","password":"x"}`, 200, 0, "", ""},
		{"auth/user/grant", `{"user":"root","role":"root"}`, 200, 0, "", ""},
		{"auth/enable", `{}`, 200, 0, "", ""},
		{"lock/lock", `{"name":"eA==","lease":1}`, 400, 2, "", "etcdserver: user name is empty"},
	} {
		status, body := post(t, url+"/v3/"+c.path, c.request)
		var got struct {
			Code                   int
			Error, Message, Reason string
		}
		err := json.Unmarshal([]byte(body), &got)
		if err != nil || status != c.status || got.Code != c.code || got.Reason != c.reason ||
			!strings.HasPrefix(got.Message, c.message) || got.Error != got.Message {
			t.Errorf("%+v: got %d, %s", c, status, body)
		}
	}
	if status, body := post(t, url+"/v3/election/observe", ended); status != 400 {
		t.Errorf("a stream without a token: got %d, %s", status, body)
	}
}

func TestPlainKeyIsNamed(t *testing.T) {
	url := start(t, nil) + "/v3/kv/range"
	for request, named := range map[string]bool{`{"key":"/app/db-host"}`: true, `{"limit":"many"}`: false} {
		if status, body := post(t, url, request); status != 400 || strings.Contains(body, "base64") != named {
			t.Errorf("%s: got %d, %s", request, status, body)
		}
	}
}
