package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// asProgram is an environment variable that makes the test binary run the example.
const asProgram = "COORDD_TEST_STORE"

func TestMain(m *testing.M) {
	if os.Getenv(asProgram) != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// The first calls succeed on a fresh folder, and on an existing one, each time in a new process.
func TestProcesses(t *testing.T) {
	testenv.SkipLong(t)
	dir := t.TempDir()
	for i := range 20 {
		cmd := exec.CommandContext(t.Context(), os.Args[0], filepath.Join(dir, strconv.Itoa(i/2)))
		cmd.Env = append(os.Environ(), asProgram+"=1")
		var log strings.Builder // a slow machine has warnings
		cmd.Stderr = &log
		if out, err := cmd.Output(); err != nil || string(out) != "hello\n" {
			t.Fatalf("process %d: %v\n%s%s", i, err, out, log.String())
		}
	}
}
