package embed

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// wantNoPassword checks all that the command prints of a result of Load.
func wantNoPassword(t *testing.T, password, file string, args, env []string) {
	t.Helper()
	l, err := loadWithFile(t, file, args, env)
	shown := fmt.Sprint(err)
	if err == nil {
		shown = fmt.Sprint(l.Args, l.Notes)
	}
	if strings.Contains(shown, password) {
		t.Errorf("%q %q %q: the password is in %s", file, args, env, shown)
	}
}

func TestLoadShowsNoPassword(t *testing.T) {
	for _, args := range [][]string{
		{"--discovery-password", "hunter2"},
		{"--discovery-password", "--hunter2"},
		{"-discovery-password=a=hunter2"},
		{"--discovery-password=", "hunter2"},
		{"--discovery-password", "two", "hunter2"},
		{"--discovery-password hunter2"},
		{"--discovery-pasword=hunter2"},
		{"--discovery-user", "root:hunter2"},
	} {
		wantNoPassword(t, "hunter2", "", args, nil)
	}
	for _, variable := range []string{"ETCD_DISCOVERY_PASSWORD=", "ETCD_DISCOVERY_USER=root:", "ETCD_ROOT_PASSWORD="} {
		wantNoPassword(t, "hunter2", "", nil, []string{variable + "hunter2"})
	}
	for _, value := range []string{"x7654321", "07654321", "7654321e3", "[x7654321]", "{x7654321}", "*x7654321"} {
		wantNoPassword(t, "7654321", "discovery-config:\n client:\n  auth:\n   password: "+value, nil, nil)
	}
}

func TestLoadShowsNoPasswordOfURL(t *testing.T) {
	const url = "http://user:hunter2@127.0.0.1:1"
	for _, s := range newLoader(nil).all {
		if s.value.kind != kindText && s.value.kind != kindList || s.flag == "" {
			continue
		}
		wantNoPassword(t, "hunter2", "", []string{s.name(), url}, nil)
		wantNoPassword(t, "hunter2", "", nil, []string{s.environment("ETCD_") + "=" + url})
		wantNoPassword(t, "hunter2", s.flag+": "+url, nil, nil)
	}
}

func TestShownArgsKeepAllElse(t *testing.T) {
	args := strings.Fields("--name a --discovery-password p --pre-vote --data-dir=d --discovery-user u")
	want := slices.Clone(args)
	want[3] = "xxxxx"
	if got := shownArgs(args); !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}
