package remote

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"

	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/internal/test/must"
)

// keysFunc is a [keySource] without a profile.
type keysFunc aws.CredentialsProviderFunc

func (keysFunc) profile() (config.SharedConfig, error) { return config.SharedConfig{}, nil }

func (f keysFunc) provider(*config.SharedConfig) (aws.CredentialsProvider, error) {
	return aws.CredentialsProviderFunc(f), nil
}

// openWith returns an archive whose keys come from a function.
func (s *server) openWith(f keysFunc) *archive.Archive {
	a := s.open(plainURL)
	a.Store.(*bucket).keys.source = f
	return a
}

// numbered returns a source of the keys 1, 2 and so on. A lifetime of 0 gives them no expiry.
func numbered(lifetime time.Duration) keysFunc {
	n := 0
	return func(context.Context) (aws.Credentials, error) {
		n++
		return aws.Credentials{AccessKeyID: fmt.Sprint(n), SecretAccessKey: "s", CanExpire: lifetime > 0, Expires: time.Now().Add(lifetime)}, nil
	}
}

func hang(ctx context.Context) (aws.Credentials, error) {
	<-ctx.Done()
	return aws.Credentials{}, errors.New("the source hangs")
}

func TestKeysAreRenewedBeforeTheyExpire(t *testing.T) {
	for lifetime, step := range map[time.Duration]time.Duration{10 * time.Minute: 3 * time.Minute, 0: 18 * time.Minute} {
		scenario(t, lifetime.String(), func(t *testing.T, s *server) {
			a := s.openWith(numbered(lifetime))
			for i, want := range []string{"1", "1", "1", "2"} {
				must.OK(t, list(t.Context(), a))
				if key, _ := signer(s.last()); key != want {
					t.Errorf("request %d has the key %s, want %s", i, key, want)
				}
				pass(t.Context(), step)
			}
		})
	}
}

func TestRefusedKeysAreReplaced(t *testing.T) {
	scenario(t, "without an expiry", func(t *testing.T, s *server) {
		a := s.openWith(numbered(0))
		s.fault = func(*http.Request) *http.Response {
			s.fault = nil
			return reply(http.StatusForbidden, "<Error><Code>InvalidAccessKeyId</Code></Error>")
		}
		wantError(t, list(t.Context(), a), "does not know the access key")
		for range 2 {
			pass(t.Context(), rereadTime)
			must.OK(t, list(t.Context(), a))
			if key, _ := signer(s.last()); key != "2" {
				t.Errorf("the request has the key %s", key)
			}
		}
	})
}

func TestKeysAreRenewedWithinAListing(t *testing.T) {
	scenario(t, "two pages", func(t *testing.T, s *server) {
		s.fault = func(r *http.Request) *http.Response {
			s.fault = nil
			pass(r.Context(), 9*time.Second)
			return page("next", 1)
		}
		must.OK(t, list(t.Context(), s.openWith(numbered(10*time.Second))))
		if key, _ := signer(s.requests[1]); key != "2" {
			t.Errorf("the second page has the key %s", key)
		}
	})
}

func TestHangingSourceDelaysNoStop(t *testing.T) {
	scenario(t, "several requests", func(t *testing.T, s *server) {
		a, began := s.openWith(hang), time.Now()
		go list(t.Context(), a) // the others wait behind this one
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, got := a.Get(ctx, "x")
		for _, err := range []error{got, list(ctx, a), writeSnapshot(ctx, a, 9), a.Remove(ctx, "x")} {
			if !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != time.Second {
				t.Errorf("got %v after %v", err, time.Since(began))
			}
		}
	})
}

func TestHangingSourceIsNamedInTime(t *testing.T) {
	for name, request := range map[string]func(context.Context, *archive.Archive) error{
		"list": list,
		"put":  func(ctx context.Context, a *archive.Archive) error { return writeSnapshot(ctx, a, 9) },
	} {
		scenario(t, name, func(t *testing.T, s *server) {
			a, began := s.openWith(hang), time.Now()
			wantError(t, request(t.Context(), a), "cannot get credentials within 20s: the source hangs")
			if took := time.Since(began); took >= archive.StallTimeout {
				t.Errorf("the error comes after %v", took)
			}
			a.Store.(*bucket).keys.source = numbered(0)
			must.OK(t, request(t.Context(), a))
		})
	}
}
