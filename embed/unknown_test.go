package embed

import (
	"fmt"
	"strings"
	"testing"
)

func TestMisplacedKeysAreRefused(t *testing.T) {
	for text, want := range map[string]string{
		"discovery-token: t":                       "write it as token in the block discovery-config",
		"discovery-config:\ntoken: t":              "token in the block discovery-config",
		"discovery-config: {endpoints: [h]}":       "endpoints in the block discovery-config.client",
		"discovery-config: {client: {token: t}}":   "token in the block discovery-config",
		"discovery-config:\n- token: t":            "must be a block",
		"socket-reuse-port: true":                  "reuse-port in the block socket-options",
		"socket-options: {expect: 3}":              "expect at the top level",
		"etcd: {initial-cluster: a=http://h:1}":    "initial-cluster at the top level",
		"etcd: {backup-url: /a}":                   "backup-url at the top level",
		"log: {level: debug}":                      "log-level at the top level",
		"data_dir: d":                              "data-dir at the top level",
		"dataDir: d":                               "data-dir at the top level",
		"etcd_data_dir: d":                         "data-dir at the top level",
		"'--join': h:1":                            "join at the top level",
		"inital-cluster: a=http://h:1":             "initial-cluster at the top level",
		"pre_vote: false":                          "pre-vote at the top level",
		"experimental_initial_corrupt_check: true": "experimental-initial-corrupt-check at the top level",
		"name: a\n---\njoin: h:1":                  "join is in a second document",

		"socket-options: {reuse-port: true}\nsocket-options: {reuse-address: true}": "socket-options is set twice",
	} {
		if _, err := loadText(t, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

// No setting that has its own key in the file is lost under the name of its flag.
func TestFlagsOfNestedKeysAreRefused(t *testing.T) {
	for _, s := range settings(newServerConfig()) {
		if !s.matters() || s.flag == "" || s.flag == s.key {
			continue
		}
		value := "17s"
		if s.value.kind == kindBool {
			value = fmt.Sprint(s.value.String() == "false")
		}
		if _, err := loadText(t, s.flag+": "+value); err == nil || !strings.Contains(err.Error(), s.place()) {
			t.Errorf("%s: got %v, want %q", s.flag, err, s.place())
		}
	}
}

// Files with which etcd starts keep working if no setting is lost.
func TestHarmlessUnknownKeys(t *testing.T) {
	for _, text := range []string{
		"owner: team",
		"discovery-token: ''\ndiscovery-endpoints:",
		"discovery-dial-timeout: 2s\nsocket-reuse-port: false",
		"max-snapshots: 9\nraft-read-timeout: 9s\nmax_wals: 9\nenable_v2: true",
		"common: &c {name: a, max-txn-ops: 9}\n<<: *c\nname: b",
		"name: a\nname: b",
		"name: a\n---\nowner: team",
	} {
		if l, err := loadText(t, text); err != nil || !strings.Contains(fmt.Sprint(l.Notes), "{warn ") {
			t.Errorf("%q: got %v, %v, want a warning", text, l, err)
		}
	}
}
