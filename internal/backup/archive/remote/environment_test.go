package remote

import (
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

// Each source of keys gives the same result with variables of the process, and with those of Driver.Environ.
func TestGivenVariablesCountLikeOwn(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"token":   "hunter2",
		"keys":    "[p]\n" + ownKeys,
		"process": "[default]\ncredential_process = /bin/sh " + filepath.Join(dir, "script"),
		"script":  `echo '{"Version": 1, "AccessKeyId": "'$AWS_WORD'", "SecretAccessKey": "s"}'`,
		"sso":     "[default]\nsso_role_name = r",
	} {
		must.OK(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	const (
		iam       = "&credentials=iam"
		noKeys    = "AWS_ACCESS_KEY_ID= "
		identity  = "AWS_WEB_IDENTITY_TOKEN_FILE=DIR/token AWS_ROLE_ARN=r AWS_ROLE_SESSION_NAME=n"
		container = "AWS_CONTAINER_CREDENTIALS_FULL_URI=http://127.0.0.1/keys "
		token     = "AWS_CONTAINER_AUTHORIZATION_TOKEN"
	)
	for name, c := range map[string]struct{ query, variables, want string }{
		"keys":         {"", "AWS_ACCESS_KEY_ID=given AWS_SECRET_ACCESS_KEY=s", "given"},
		"profile":      {"", noKeys + "AWS_PROFILE=p AWS_SHARED_CREDENTIALS_FILE=DIR/keys", "own"},
		"process":      {"", noKeys + "AWS_CONFIG_FILE=DIR/process AWS_WORD=printed", "printed"},
		"sign-on":      {"", noKeys + "AWS_CONFIG_FILE=DIR/sso", "no sso_account_id"},
		"sign-on keys": {"", noKeys + "AWS_SHARED_CREDENTIALS_FILE=DIR/sso", "no sso_account_id"},
		"web identity": {iam, identity, "of-role for r n hunter2"},
		"container":    {iam, container, "for:"},
		"token":        {iam, container + token + "=t", "for:t"},
		"token file":   {iam, container + token + "_FILE=DIR/token", "for:hunter2"},
		"other host":   {iam, "AWS_CONTAINER_CREDENTIALS_FULL_URI=http://192.0.2.1/keys " + token + "=t", "not a loopback"},
	} {
		if name == "process" && runtime.GOOS == "windows" {
			continue
		}
		for _, way := range []string{"own", "given"} {
			scenario(t, name+"/"+way, func(t *testing.T, s *server) {
				for v := range strings.FieldsSeq(c.variables) {
					name, value, _ := strings.Cut(strings.Replace(v, "=DIR", "="+dir, 1), "=")
					if way == "own" {
						t.Setenv(name, value)
					} else {
						s.environ = append(s.environ, name+"="+value)
					}
				}
				before := os.Environ()
				if got := s.keyID(plainURL + c.query); !strings.Contains(got, c.want) {
					t.Errorf("got %q, want %q", got, c.want)
				}
				if !slices.Equal(os.Environ(), before) {
					t.Error("the variables of the process have changed")
				}
			})
		}
	}
	scenario(t, "conflict", func(t *testing.T, s *server) {
		t.Setenv("AWS_ROLE_ARN", "other")
		s.environ = []string{"AWS_WEB_IDENTITY_TOKEN_FILE=" + filepath.Join(dir, "token"), "AWS_ROLE_ARN=r"}
		wantError(t, list(t.Context(), s.open(plainURL+iam)), "unset AWS_ROLE_ARN")
		s.wantMethods("")
	})
}

// keyID returns the id of the keys for a URL and the proof for which the server has issued them, or else the error.
func (s *server) keyID(url string) string {
	s.fault = func(r *http.Request) *http.Response {
		if r.URL.Path != "/keys" {
			return nil
		}
		return reply(200, `{"AccessKeyId": "for:`+r.Header.Get("Authorization")+`", "SecretAccessKey": "s"}`)
	}
	keys, err := s.open(url).Store.(*bucket).keys.Retrieve()
	if err != nil {
		return err.Error()
	}
	if keys.AccessKeyID != "of-role" {
		return keys.AccessKeyID
	}
	form := s.last().FormValue
	return "of-role for " + form("RoleArn") + " " + form("RoleSessionName") + " " + form("WebIdentityToken")
}
