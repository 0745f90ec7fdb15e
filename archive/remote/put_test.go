package remote

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"testing"
	"testing/iotest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

func completes(r *http.Request) bool {
	return r.Method == http.MethodPost && r.URL.Query().Has("uploadId")
}

func TestLargeUploads(t *testing.T) {
	testenv.SkipLong(t)
	scenario(t, "the error of the source looks like an end", func(t *testing.T, s *server) {
		source := io.MultiReader(bytes.NewReader(make([]byte, partBytes+1)), iotest.ErrReader(io.ErrUnexpectedEOF))
		if err := s.open(plainURL).Put(t.Context(), "name", source, -1); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("got %v", err)
		}
		s.wantMethods("POST PUT DELETE")
	})
	scenario(t, "slow", func(t *testing.T, s *server) {
		s.fault = func(r *http.Request) *http.Response {
			for err := error(nil); r.Body != nil && err == nil; {
				if _, err = io.CopyN(io.Discard, r.Body, 4<<20); err == nil {
					pass(r.Context(), time.Minute)
				}
			}
			if completes(r) {
				pass(r.Context(), 10*time.Minute)
			}
			return nil
		}
		must.OK(t, writeSnapshot(t.Context(), s.open(plainURL), partBytes))
		s.wantMethods("POST PUT PUT POST")
	})
	scenario(t, "each step fails once", func(t *testing.T, s *server) {
		s.fault = func(*http.Request) *http.Response {
			if len(s.requests)%2 == 1 {
				return refusal(200, "InternalError", "")
			}
			return nil
		}
		a := s.open(plainURL)
		must.OK(t, errors.Join(writeSnapshot(t.Context(), a, partBytes), a.ReadSnapshot(t.Context(), snapshot, nil)))
	})
	scenario(t, "the last answer is lost", func(t *testing.T, s *server) {
		s.fault = func(r *http.Request) *http.Response {
			if !completes(r) {
				return nil
			} else if len(s.objects) > 0 {
				return refusal(404, "NoSuchUpload", "")
			}
			s.serve(r)
			return reply(504, "timeout")
		}
		must.OK(t, writeSnapshot(t.Context(), s.open(plainURL), partBytes))
	})
}

func TestWriteOnce(t *testing.T) {
	testenv.SkipLong(t)
	for status, code := range map[int]string{403: "RetentionPolicyNotMet", 409: "FileImmutable", 412: "PreconditionFailed"} {
		scenario(t, code, func(t *testing.T, s *server) {
			s.fault = func(r *http.Request) *http.Response {
				if r.Method != http.MethodGet && s.objects[r.URL.Path] != nil {
					return refusal(status, code, "")
				}
				return nil
			}
			a, ctx := s.open(plainURL), t.Context()
			l, object, err := a.EncodeLog(archive.Header{From: snapshot.At}, []*raftpb.Entry{{Index: new(snapshot.At.Index + 1), Data: []byte("x")}})
			must.OK(t, err)
			write := func() []error {
				return []error{writeSnapshot(ctx, a, partBytes+1<<20), a.Write(ctx, l.Name(), object), a.Write(ctx, "probe", []byte("text"))}
			}
			must.OK(t, errors.Join(append(write(), write()...)...))
			for _, object := range s.objects {
				object[len(object)-1]++
			}
			for _, err := range write() {
				wantError(t, err, code)
			}
		})
	}
}

func TestServerSideEncryption(t *testing.T) {
	testenv.SkipLong(t)
	for parameters, want := range map[string]string{"": "[] []", "&sse=AES256": "[AES256] []", "&sse=aws:kms&kms-key=alias/k": "[aws:kms] [alias/k]"} {
		scenario(t, parameters, func(t *testing.T, s *server) {
			a := s.open(plainURL + parameters)
			must.OK(t, errors.Join(writeSnapshot(t.Context(), a, 9), writeSnapshot(t.Context(), a, partBytes), a.ReadSnapshot(t.Context(), snapshot, nil)))
			for i, r := range s.requests {
				if i == 2 { // S3 accepts the headers only at the beginning of an upload
					want = "[] []"
				}
				if got := fmt.Sprint(r.Header["X-Amz-Server-Side-Encryption"], r.Header["X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id"]); got != want {
					t.Errorf("%s %s has %s, want %s", r.Method, r.URL, got, want)
				}
			}
		})
	}
}

func TestErrorsKeepTheReason(t *testing.T) {
	for _, code := range []string{"AccessDenied", "InvalidAccessKeyId", "SignatureDoesNotMatch", "ExpiredToken", "KMS.DisabledException"} {
		scenario(t, code, func(t *testing.T, s *server) {
			s.fault = func(r *http.Request) *http.Response {
				return refusal(403, code, fmt.Sprintln("no\n kms:GenerateDataKey", secretKey, url.QueryEscape(sessionToken), r.Header.Get("Authorization")))
			}
			err := writeSnapshot(t.Context(), s.open(plainURL), 9)
			wantError(t, err, code+": no kms:GenerateDataKey")
			wantError(t, err, "Signature=***")
		})
	}
}
