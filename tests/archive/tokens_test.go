package archive

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// The rebuilt cluster reaches the revision of the users again that a token of the lost writes has.
func TestRebuildEndsJSONWebTokens(t *testing.T) {
	t.Parallel()
	key := filepath.Join(t.TempDir(), "key")
	must.OK(t, os.WriteFile(key, []byte(strings.Repeat("k", 32)), 0o600))
	c := cluster.New(t, 1, "--bcrypt-cost", "4", "--auth-token", "jwt,sign-method=HS256,ttl=1h,priv-key="+key)
	m := c.Members[0]
	asRoot := func(args ...string) { run(t, nil, append(args, "--endpoints", m.ClientURL, "--user", "root:p")...) }
	run(t, nil, "user", "add", "root:p", "--endpoints", m.ClientURL)
	run(t, nil, "auth", "enable", "--endpoints", m.ClientURL)
	asRoot("put", "k", "v")
	snapshot := filepath.Join(t.TempDir(), "snapshot.db")
	asRoot("snapshot", "save", snapshot)
	asRoot("role", "add", "lost")

	logIn := func() string {
		login := strings.NewReader(`{"name":"root","password":"p"}`)
		resp := must.Get(http.Post(m.ClientURL+"/v3/auth/authenticate", "application/json", login))(t)
		defer resp.Body.Close()
		var body struct{ Token string }
		must.OK(t, json.NewDecoder(resp.Body).Decode(&body))
		return body.Token
	}
	works := func(token string) bool {
		r := must.Get(http.NewRequest("POST", m.ClientURL+"/v3/kv/range", strings.NewReader(`{"key":"aw=="}`)))(t)
		r.Header.Set("Authorization", token)
		resp := must.Get(http.DefaultClient.Do(r))(t)
		defer resp.Body.Close()
		return resp.StatusCode == http.StatusOK
	}
	old := logIn()
	m.Kill()
	m.Restart(t)
	if !works(old) {
		t.Error("a restart has ended the token")
	}

	m.Kill()
	run(t, nil, rebuildOn(m, "--use", snapshot)...)
	m.Restart(t)
	asRoot("role", "add", "new")
	if works(old) || !works(logIn()) {
		t.Errorf("the old token works: %v, and a new one: %v", works(old), works(logIn()))
	}
}
