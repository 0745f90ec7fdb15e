package keytext

import (
	"cmp"
	"testing"
)

func TestHidePasswords(t *testing.T) {
	for text, want := range map[string]string{ // "" stands for the text itself
		"http://u:pw@h:1":                     "http://u:xxxxx@h:1",
		"https://:pw@h":                       "https://:xxxxx@h",
		"u:pw@h:1":                            "u:xxxxx@h:1",
		"s3://key:a/b@c:d@bucket/p":           "s3://key:xxxxx@bucket/p",
		"a=http://h:1,b=http://u:pw@h:2":      "a=http://h:1,b=http://u:xxxxx@h:2",
		`--join: "u:pw@h:1" has no port: a@b`: `--join: "u:xxxxx@h:1" has no port: a@b`,
		"http://unix:pw@h:1":                  "http://unix:xxxxx@h:1",
		"http://u@h:1":                        "",
		"http://[::1]:1":                      "",
		"unix:/run/etcd@1.sock":               "",
		"unixs://localhost:1@a":               "",
	} {
		if got := HidePasswords(text); got != cmp.Or(want, text) {
			t.Errorf("%s: got %s", text, got)
		}
	}
}
