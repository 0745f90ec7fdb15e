package service

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

type transport func(*http.Request) (*http.Response, error)

func (f transport) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// Each character is one check. It passes (+), redirects (>), fails (-) or hangs (?). Below it is whether the instance is
// registered at its start.
func TestHealthDoesNotFlap(t *testing.T) {
	const (
		checks = "--+--+-?-+-+>+"
		want   = "...RRRRRR....R"
	)
	defer func(real http.RoundTripper) { checker.Transport = real }(checker.Transport)
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var mu sync.Mutex
		state, got, reports := ".", "", ""
		set := func(to string) {
			mu.Lock()
			defer mu.Unlock()
			state = to
		}
		checker.Transport = transport(func(r *http.Request) (*http.Response, error) {
			mu.Lock()
			defer mu.Unlock()
			result := checks[len(got)]
			if got += state; len(got) == len(checks) {
				cancel()
			}
			if result == '?' {
				<-r.Context().Done()
				return nil, r.Context().Err()
			}
			status := map[byte]int{'+': http.StatusOK, '>': http.StatusFound, '-': http.StatusServiceUnavailable}[result]
			return &http.Response{StatusCode: status, Header: http.Header{"Location": {"/login"}}, Body: http.NoBody}, nil
		})
		report := func(event string, err error) { reports += fmt.Sprintln(event, err) }
		Check{URL: "http://service/?token=secret", Interval: time.Second}.whileHealthy(ctx, nil, report, func(ctx context.Context) {
			set("R")
			<-ctx.Done()
			set(".")
		})
		if got != want || strings.Count(reports, "\n") != 1 || !strings.Contains(reports, "503") {
			t.Errorf("got\n%s\n%s\n%s", checks, got, reports)
		}
	})
}
