package main

import (
	"bytes"
	"strings"
	"testing"
)

// The errors of commands often end in the log of a container or of a job.
func TestErrorsRepeatNoPassword(t *testing.T) {
	for _, args := range [][]string{
		{"get", "k", "--user root:hunter2"},
		{"get", "k", "--debug", "--endpoints", "user:hunter2@127.0.0.1:1"},
		{"grpc-proxy", "start", "--password hunter2"},
		{"grpc-proxy", "start", "--advertise-client-url", "http://user:hunter2@127.0.0.1:1"},
		{"gateway", "start", "--endpoints", "user:hunter2@127.0.0.1:1"},
		{"--listen-client-urls", "http://user:hunter2@127.0.0.1:1"},
	} {
		var stdout, stderr bytes.Buffer
		code := run(t.Context(), append([]string{"coordd"}, args...), nil, &stdout, &stderr)
		if out := stdout.String() + stderr.String(); code <= 0 || strings.Contains(out, "hunter2") {
			t.Errorf("%q: exit code %d: %s", args, code, out)
		}
	}
}
