package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	osexec "os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testport"
)

// A process that waits for the others to found a cluster answers health checks, so that nobody restarts it, and says
// what it waits for. When the others come, it begins to serve clients, and no connection is refused.
func TestWaitingProcess(t *testing.T) {
	testenv.SkipLong(t)
	dir, base := t.TempDir(), testport.Reserve(t, 6)
	peer := func(i int) string { return fmt.Sprintf("127.0.0.1:%d", base+2*i+1) }
	endpoint := fmt.Sprintf("127.0.0.1:%d", base)
	start := func(i int) {
		c := osexec.Command(os.Args[0], "--name", fmt.Sprint("m", i), "--data-dir", filepath.Join(dir, fmt.Sprint(i)),
			"--join", strings.Join([]string{peer(0), peer(1), peer(2)}, ","), "--expect", "3", "--listen-peer-urls", "http://"+peer(i),
			"--listen-client-urls", fmt.Sprintf("http://127.0.0.1:%d", base+2*i), "--unsafe-no-fsync", "--heartbeat-interval", "20", "--election-timeout", "200")
		c.Env = append(os.Environ(), asProgram+"=1")
		if err := c.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			_ = c.Process.Kill()
			_ = c.Wait() // it was killed
		})
	}
	from := &net.Dialer{}
	if runtime.GOOS == "linux" { // the many connections must not take the ports of the members that start later
		from.LocalAddr = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}
	}
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: from.DialContext}, Timeout: 30 * time.Second}
	read := func(path string) (string, error) {
		resp, err := web.Get("http://" + endpoint + path) // needs no context: the client has a time limit
		if err != nil {
			return "", err
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		return string(body), err
	}
	start(0)
	const reason = "1 of 3 members are here"
	for end := time.Now().Add(time.Minute); ; <-time.After(10 * time.Millisecond) {
		text, err := read("/readyz")
		if strings.Contains(text, reason) {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("/readyz: %q, %v", text, err)
		}
	}
	if code, _, errs := exec(t, nil, "put", "k", "v", "--endpoints", endpoint); code == 0 || !strings.Contains(errs, reason) {
		t.Errorf("put: exit code %d: %s", code, errs)
	}
	ready, checked := make(chan struct{}), make(chan error, 1)
	go func() {
		for {
			text, err := read("/livez")
			if err == nil && text != "ok\n" {
				err = errors.New(text)
			}
			if err != nil {
				checked <- err
				return
			}
			select {
			case <-ready:
				checked <- nil
				return
			default:
			}
		}
	}()
	start(1)
	start(2)
	for end := time.Now().Add(time.Minute); ; {
		code, _, errs := exec(t, nil, "put", "k", "v", "--endpoints", endpoint)
		if code == 0 {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("put: %s", errs)
		}
	}
	close(ready)
	if err := <-checked; err != nil {
		t.Errorf("/livez while the member became ready: %v", err)
	}
}
