package remote

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/internal/test/must"
)

type readerFunc func() error

func (f readerFunc) Read([]byte) (int, error) { return 0, f() }

// cutAfter makes an answer fail after n bytes, if it is longer. It hangs for some time first.
func cutAfter(r *http.Request, answer *http.Response, n int64, hang time.Duration) *http.Response {
	if answer.ContentLength > n {
		answer.Body = io.NopCloser(io.MultiReader(io.LimitReader(answer.Body, n), readerFunc(func() error {
			pass(r.Context(), hang)
			return io.ErrUnexpectedEOF
		})))
	}
	return answer
}

func TestDownloadResumes(t *testing.T) {
	const size = 1 << 20
	for name, c := range map[string]struct {
		hang         time.Duration
		ignoresRange bool
	}{"broken": {}, "silent": {hang: time.Hour}, "without ranges": {ignoresRange: true}} {
		scenario(t, name, func(t *testing.T, s *server) {
			a := s.open(plainURL)
			must.OK(t, writeSnapshot(t.Context(), a, size))
			s.fault = func(r *http.Request) *http.Response {
				if c.ignoresRange && r.Header.Get("Range") != "" {
					r.Header.Del("Range")
					return nil
				}
				return cutAfter(r, s.serve(r), size/20, c.hang)
			}
			var got bytes.Buffer
			must.OK(t, a.ReadSnapshot(archive.WithRetries(t.Context(), 5*time.Minute, nil), snapshot, func(int64) (io.Writer, error) { return &got, nil }))
			if !bytes.Equal(got.Bytes(), noise(size)) {
				t.Error("the data differ")
			}
		})
	}
	scenario(t, "replaced", func(t *testing.T, s *server) {
		a := s.open(plainURL)
		must.OK(t, writeSnapshot(t.Context(), a, size))
		s.fault = func(r *http.Request) *http.Response {
			answer := cutAfter(r, s.serve(r), size/2, 0)
			s.objects[r.URL.Path] = noise(size)
			return answer
		}
		wantError(t, a.ReadSnapshot(t.Context(), snapshot, nil), "was replaced")
	})
}

func TestCostOfHealthyCalls(t *testing.T) {
	scenario(t, "requests", func(t *testing.T, s *server) {
		a, ctx := s.open(plainURL), t.Context()
		must.OK(t, errors.Join(writeSnapshot(ctx, a, 9), list(ctx, a), a.ReadSnapshot(ctx, snapshot, nil), a.Remove(ctx, "x")))
		s.wantMethods("PUT GET GET GET DELETE") // the first listing also asks for the versioning
		s.requests = nil
		must.OK(t, list(ctx, a))
		s.wantMethods("GET")
	})
	scenario(t, "only the head", func(t *testing.T, s *server) {
		a, sent := s.open(plainURL), new(bytes.Buffer)
		must.OK(t, writeSnapshot(t.Context(), a, 1<<20))
		s.fault = func(r *http.Request) *http.Response {
			answer := s.serve(r)
			answer.Body = io.NopCloser(io.TeeReader(answer.Body, sent))
			return answer
		}
		wantError(t, a.ReadSnapshot(t.Context(), snapshot, func(int64) (io.Writer, error) { return nil, errors.New("enough") }), "enough")
		if sent.Len() > 64<<10 {
			t.Errorf("%d bytes were read", sent.Len())
		}
	})
}

func TestOutages(t *testing.T) {
	read := func(ctx context.Context, a *archive.Archive) error { return a.ReadSnapshot(ctx, snapshot, nil) }
	for name, call := range map[string]func(context.Context, *archive.Archive) error{"list": list, "read": read} {
		for _, c := range []struct {
			status         int
			patient, fails bool
			outage, within time.Duration
		}{
			{503, false, false, 2 * time.Second, 6 * time.Second},
			{503, false, true, time.Hour, 6 * time.Second},
			{429, true, false, 4 * time.Minute, 5 * time.Minute},
			{500, true, true, time.Hour, 6 * time.Minute},
			{403, true, true, time.Hour, time.Second},
		} {
			scenario(t, fmt.Sprint(name, c), func(t *testing.T, s *server) {
				a, ctx, began, reported := s.open(plainURL), t.Context(), time.Now(), false
				if must.OK(t, writeSnapshot(ctx, a, 9)); c.patient {
					ctx = archive.WithRetries(ctx, 5*time.Minute, func(error) { reported = true })
				}
				s.fault = func(*http.Request) *http.Response {
					if time.Since(began) < c.outage {
						return refusal(c.status, "Fault", "")
					}
					return nil
				}
				err := call(ctx, a)
				if (err != nil) != c.fails || time.Since(began) > c.within || reported != (c.patient && c.status != 403) {
					t.Errorf("got %v after %v, reported: %v", err, time.Since(began), reported)
				}
			})
		}
	}
}

func TestLongListings(t *testing.T) {
	scenario(t, "empty pages, of which some fail", func(t *testing.T, s *server) {
		s.fault = func(r *http.Request) *http.Response {
			if pass(r.Context(), 2*time.Second); len(s.requests)%10 == 0 {
				return refusal(503, "SlowDown", "")
			}
			if n, _ := strconv.Atoi(r.URL.Query().Get("continuation-token")); n < 300 {
				return page(fmt.Sprint(n + 1))
			}
			return page("", 7)
		}
		if got, err := s.open(plainURL).Origins(t.Context()); err != nil || !slices.Equal(got, []uint64{7}) {
			t.Errorf("got %v, %v", got, err)
		}
	})
	scenario(t, "a page hangs", func(t *testing.T, s *server) {
		s.fault = func(r *http.Request) *http.Response {
			if query := r.URL.Query(); query.Has("continuation-token") {
				pass(r.Context(), time.Hour)
			} else if query.Get("start-after") == "c/0000000000000002/" {
				return page("", 2, 3)
			}
			return page("more", 1, 2)
		}
		a := s.open(plainURL)
		wantError(t, list(t.Context(), a), "no progress")
		if got, err := a.Origins(archive.WithRetries(t.Context(), 5*time.Minute, nil)); err != nil || !slices.Equal(got, []uint64{1, 2, 3}) {
			t.Errorf("got %v, %v", got, err)
		}
	})
	scenario(t, "a page leads to itself", func(t *testing.T, s *server) {
		s.fault = func(*http.Request) *http.Response { return page("same") }
		wantError(t, list(t.Context(), s.open(plainURL)), "not as S3 does")
	})
	scenario(t, "another folder", func(t *testing.T, s *server) {
		s.fault = func(*http.Request) *http.Response { return page("", 1) }
		wantError(t, list(t.Context(), s.open("s3://backups/other?endpoint=http://store.test")), "another folder")
	})
}

func TestDeletionWithStatusOK(t *testing.T) {
	scenario(t, "from S3", func(t *testing.T, s *server) {
		s.fault = func(*http.Request) *http.Response {
			answer := reply(200, "")
			answer.Header.Set("X-Amz-Request-Id", "1")
			return answer
		}
		must.OK(t, s.open(plainURL).Remove(t.Context(), "x"))
	})
}

func TestReasonWithEOF(t *testing.T) {
	scenario(t, "list", func(t *testing.T, s *server) {
		s.fault = func(*http.Request) *http.Response { return refusal(500, "InternalError", "disk 3: unexpected EOF") }
		wantError(t, list(t.Context(), s.open(plainURL)), "InternalError: disk 3")
	})
}

func TestForeignAnswers(t *testing.T) {
	for _, body := range []string{
		"<!DOCTYPE html><html><body>Back soon</body></html>", "<p>Hello " + keyID, "OK", `{"status": "down"}`, "",
		"<ListAllMyBucketsResult/>", "<ListBucketResult><Name>", "<Error><Code>InternalError</Code></Error>",
	} {
		for _, status := range []int{200, 302, 404} {
			scenario(t, fmt.Sprint(status, body), func(t *testing.T, s *server) {
				s.fault = func(*http.Request) *http.Response {
					answer := reply(status, body)
					if body == "" {
						answer.Header.Del("ETag")
					}
					return answer
				}
				a, ctx := s.open(plainURL), t.Context()
				for _, err := range []error{list(ctx, a), writeSnapshot(ctx, a, 9), a.ReadSnapshot(ctx, snapshot, nil), a.Remove(ctx, "x")} {
					if wantError(t, err, "the server answers"); archive.Vanished(err) || errors.Is(err, archive.ErrDamaged) {
						t.Errorf("the object is blamed: %v", err)
					}
				}
			})
		}
	}
	scenario(t, "real faults of objects", func(t *testing.T, s *server) {
		a := s.open(plainURL)
		if err := a.ReadSnapshot(t.Context(), snapshot, nil); !archive.Vanished(err) {
			t.Errorf("missing: got %v", err)
		}
		must.OK(t, a.Write(t.Context(), snapshot.Name(), noise(99)))
		if err := a.ReadSnapshot(t.Context(), snapshot, nil); !errors.Is(err, archive.ErrDamaged) {
			t.Errorf("damaged: got %v", err)
		}
	})
}
