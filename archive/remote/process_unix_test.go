//go:build unix

package remote

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

// script writes a program, and returns its path.
func script(t *testing.T, name, text string) string {
	path := filepath.Join(t.TempDir(), name)
	must.OK(t, os.WriteFile(path, []byte("#!/bin/sh\n"+text), 0o700))
	return path
}

func TestCommandLinesOfAProcess(t *testing.T) {
	const text = `IFS='|'; printf '{"Version": 1, "AccessKeyId": "<%s>", "SecretAccessKey": "s"}' "$*"`
	paths := strings.NewReplacer("PLAIN", script(t, "keys", text), "SPACED", script(t, "my keys", text))
	for line, want := range map[string]string{
		`PLAIN`:          "<>",
		`'SPACED' 'a b'`: "<a b>",
		"PLAIN a\n# credential_process = \"PLAIN a\"": "<a>",
		`"SPACED"`:                          "<>",
		`"SPACED" one "two and three"`:      "<one|two and three>",
		`PLAIN --name="a b" 'c d' "" $HOME`: "<--name=a b|c d||$HOME>",
	} {
		i := newIssuer(t)
		t.Setenv("PATH", "") // the image has no shell
		writeFile(t, "AWS_CONFIG_FILE", "[default]\ncredential_process = "+paths.Replace(line))
		if keys, err := i.keys(t, false); err != nil || keys.AccessKeyID != want {
			t.Errorf("%s: got %+v and %v, want the key %s", line, keys, err, want)
		}
	}
}

func TestProcessAsTheSourceOfARole(t *testing.T) {
	i := newIssuer(t)
	program := script(t, "my keys", `echo '{"Version": 1, "AccessKeyId": "process", "SecretAccessKey": "s"}'`)
	writeFile(t, "AWS_CONFIG_FILE", "[default]\nrole_arn = r\nsource_profile = p")
	writeFile(t, "AWS_SHARED_CREDENTIALS_FILE", "[p]\ncredential_process = \""+program+`"`)
	if keys, err := i.keys(t, false); err != nil || keys.AccessKeyID != "r(process)" {
		t.Errorf("got %+v and %v", keys, err)
	}
}

func TestErrorsOfAProcessShowNoSecret(t *testing.T) {
	for text, want := range map[string]string{
		`echo hunter2`:         "its output is not JSON",
		`echo hunter2; exit 3`: "exit status 3",
		`echo '{"Version": 2, "AccessKeyId": "a", "SecretAccessKey": "hunter2"}'`: `"Version": 1`,
	} {
		_, err := process(script(t, "keys", text) + " --password hunter2").Retrieve(t.Context())
		wantError(t, err, want)
	}
	_, err := process(`"/missing --password hunter2"`).Retrieve(t.Context())
	wantError(t, err, "cannot be started")
}

func TestMessagesOfAProcessStayOutOfTheLog(t *testing.T) {
	stderr, log := os.Stderr, filepath.Join(t.TempDir(), "log")
	os.Stderr = must.Get(os.Create(log))(t)
	defer func() { os.Stderr = stderr }()
	_, err := process(script(t, "keys", "echo hunter2 >&2; exit 3")).Retrieve(t.Context())
	wantError(t, err, "exit status 3")
	if text := must.Get(os.ReadFile(log))(t); len(text) > 0 {
		t.Errorf("the log has %q", text)
	}
}

func TestCancellationEndsTheChildrenOfAProcess(t *testing.T) {
	// A process at a terminal would keep its children.
	stderr := os.Stderr
	os.Stderr = must.Get(os.Create(filepath.Join(t.TempDir(), "stderr")))(t)
	defer func() { os.Stderr = stderr }()
	pipe := filepath.Join(t.TempDir(), "pipe")
	must.OK(t, syscall.Mkfifo(pipe, 0o600))
	program := process(script(t, "keys", "sleep 3600 >"+pipe+" & wait"))
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() {
		_, err := program.Retrieve(ctx)
		ended <- err
	}()
	// The pipe opens once the child runs, and ends with it.
	child := must.Get(os.Open(pipe))(t)
	cancel()
	wantError(t, <-ended, "it has not ended")
	_, err := io.ReadAll(child)
	must.OK(t, errors.Join(err, child.Close()))
}
