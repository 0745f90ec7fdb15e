package service

import (
	"strings"
	"testing"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/internal/test/must"
)

// variablesOf returns the variables for keys below c/, of which each is followed by its value.
func variablesOf(keysAndValues ...string) ([]string, error) {
	var pairs []*kvpb.KeyValue
	for i := 0; i < len(keysAndValues); i += 2 {
		pairs = append(pairs, &kvpb.KeyValue{Key: []byte("c/" + keysAndValues[i]), Value: []byte(keysAndValues[i+1])})
	}
	return Variables{Prefix: "c/", Export: []string{"DB_URL"}}.of(pairs)
}

func TestNames(t *testing.T) {
	for key, want := range map[string]string{
		"":                "",
		"port":            "KV_PORT=v",
		"db/url":          "DB_URL=v",
		"db/url2":         "KV_DB_URL2=v",
		"log-level.x":     "KV_LOG_LEVEL_X=v",
		"PATH":            "KV_PATH=v",
		"LD_PRELOAD":      "KV_LD_PRELOAD=v",
		"COORDD_PASSWORD": "KV_COORDD_PASSWORD=v",
		"a\x00PATH=x\n":   "KV_A_PATH_X_=v",
		"é\xff":           "KV___=v",
	} {
		if got := strings.Join(must.Get(variablesOf(key, "v"))(t), " "); got != want {
			t.Errorf("key %q: got %q, want %q", key, got, want)
		}
	}
}

func TestInvalidVariables(t *testing.T) {
	longest := "secret" + strings.Repeat("x", maxVariable-len("KV_A=secret"))
	must.Get(variablesOf("a", longest))(t)
	for want, pairs := range map[string][]string{
		`"c/a-b" and "c/a/b"`:     {"a-b", "secret", "a/b", "secret"},
		`"c/a" has a NUL`:         {"a", "secret\x00"},
		`"c/a" has 131067 bytes`:  {"a", longest + "x"},
		`"c/" need more than 512`: {"a", longest, "b", longest, "c", longest, "d", longest},
	} {
		_, err := variablesOf(pairs...)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("got %.200v, want %s without the value", err, want)
		}
	}
}

func TestCheckExport(t *testing.T) {
	for name := range strings.FieldsSeq("PORT DB_URL NODE_ENV DATA_PATH PYTHONUNBUFFERED LDAP_URL") {
		must.OK(t, CheckExport(name))
	}
	for name := range strings.FieldsSeq(`port 1A A=B * PATH LD_PRELOAD DYLD_INSERT_LIBRARIES BASH_ENV NODE_OPTIONS PYTHONPATH
		JAVA_TOOL_OPTIONS _JAVA_OPTIONS PERL5OPT COORDD_CREDENTIALS ETCDCTL_USER`) {
		if CheckExport(name) == nil {
			t.Errorf("%s can be exported", name)
		}
	}
}
