package ctl

import (
	"fmt"
	"os"
	"testing"

	"github.com/coordd/coordd/internal/test/testcert"
)

// A command such as endpoint status makes a client for each endpoint.
func TestCAFromPipe(t *testing.T) {
	ca, err := os.ReadFile(testcert.New(t).File)
	if err != nil {
		t.Fatal(err)
	}
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if _, err := fmt.Fprintf(w, "\ufeff%s", ca); err != nil || w.Close() != nil {
		t.Fatal(err)
	}
	s := &connection{ca: fmt.Sprint("/dev/fd/", r.Fd())}
	for range 2 {
		if _, err := s.tlsFiles(); err != nil {
			t.Fatal(err)
		}
	}
}
