package remote

import (
	"bytes"
	"context"
	"crypto/md5"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/internal/test/must"
)

const (
	keyID, secretKey, sessionToken = "id-hunter2", "secret/hunter2", "token+hunter2"
	plainURL                       = "s3://backups/c?endpoint=http://store.test&region=here"
)

// server is S3 in memory. It replaces the transport, so its tests open no connection.
type server struct {
	t        *testing.T
	objects  map[string][]byte // by path
	parts    []byte
	requests []*http.Request
	// fault may answer a request first.
	fault func(*http.Request) *http.Response
}

// scenario runs a subtest in virtual time, with keys in the environment and without profiles.
func scenario(t *testing.T, name string, f func(*testing.T, *server)) {
	t.Run(name, func(t *testing.T) {
		isolate(t)
		setenv(t, "AWS_ACCESS_KEY_ID="+keyID+" AWS_SECRET_ACCESS_KEY="+secretKey+" AWS_SESSION_TOKEN="+sessionToken)
		synctest.Test(t, func(t *testing.T) { f(t, &server{t: t, objects: map[string][]byte{}}) })
	})
}

// isolate hides the machine's own settings for AWS from a test.
func isolate(t *testing.T) {
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	dir := t.TempDir()
	t.Setenv("AWS_CONFIG_FILE", filepath.Join(dir, "config.ini"))
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", filepath.Join(dir, "keys.ini"))
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", "")
}

func setenv(t *testing.T, assignments string) {
	for v := range strings.FieldsSeq(assignments) {
		name, value, _ := strings.Cut(v, "=")
		t.Setenv(name, value)
	}
}

func (s *server) tryOpen(url string) (*archive.Archive, error) {
	l, err := archive.ParseLocation(url)
	if err != nil {
		return nil, err
	}
	settings, err := resolve(l)
	if err != nil {
		return nil, err
	}
	store, err := settings.open(s, s)
	return &archive.Archive{Store: store, Location: l.String()}, err
}

func (s *server) open(url string) *archive.Archive {
	s.t.Helper()
	a, err := s.tryOpen(url)
	must.OK(s.t, err)
	return a
}

func (s *server) RoundTrip(r *http.Request) (answer *http.Response, _ error) {
	if s.requests = append(s.requests, r); s.fault != nil {
		answer = s.fault(r)
	}
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	if answer == nil {
		answer = s.serve(r)
	}
	return answer, nil
}

func (s *server) serve(r *http.Request) *http.Response {
	var body []byte
	if r.Body != nil {
		body, _ = io.ReadAll(r.Body)
	}
	switch path, query := r.URL.Path, r.URL.Query(); {
	case query.Has("location"):
		return reply(200, "<LocationConstraint>eu-north-1</LocationConstraint>")
	case query.Has("list-type"):
		return page("")
	case query.Has("uploads"):
		s.parts = nil
		return reply(200, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
	case query.Has("partNumber"):
		s.parts = append(s.parts, body...)
	case r.Method == http.MethodPost:
		s.objects[path] = s.parts
		return reply(200, "\n <CompleteMultipartUploadResult><Bucket>backups</Bucket></CompleteMultipartUploadResult>")
	case r.Method == http.MethodPut:
		s.objects[path] = body
	case r.Method == http.MethodDelete:
		return reply(204, "")
	case s.objects[path] == nil:
		return refusal(404, "NoSuchKey", "")
	default:
		w := httptest.NewRecorder()
		w.Header().Set("ETag", fmt.Sprintf(`"%x"`, md5.Sum(s.objects[path])))
		w.Header().Set("Content-Type", "application/octet-stream")
		http.ServeContent(w, r, "", time.Now(), bytes.NewReader(s.objects[path]))
		return w.Result()
	}
	return reply(200, "")
}

func (s *server) last() *http.Request { return s.requests[len(s.requests)-1] }

func (s *server) wantMethods(want string) {
	s.t.Helper()
	var methods []string
	for _, r := range s.requests {
		methods = append(methods, r.Method)
	}
	if got := strings.Join(methods, " "); got != want {
		s.t.Errorf("got the requests %q, want %q", got, want)
	}
}

func reply(status int, body string) *http.Response {
	w := httptest.NewRecorder()
	w.Header().Set("ETag", `"1"`)
	w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
	w.Header().Set("Content-Type", http.DetectContentType([]byte(body)))
	w.WriteHeader(status)
	w.Body.WriteString(body)
	return w.Result()
}

func refusal(status int, code, message string) *http.Response {
	return reply(status, "<Error><Code>"+code+"</Code><Message>"+message+"</Message></Error>")
}

// page returns a page of a listing with the folders of some origins.
func page(next string, origins ...int) *http.Response {
	text := fmt.Sprintf("<ListBucketResult><IsTruncated>%v</IsTruncated><NextContinuationToken>%s</NextContinuationToken>", next != "", next)
	for _, o := range origins {
		text += fmt.Sprintf("<CommonPrefixes><Prefix>c/%016x/</Prefix></CommonPrefixes>", o)
	}
	return reply(200, text+"</ListBucketResult>")
}

// pass lets virtual time pass, unless ctx ends.
func pass(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

var snapshot = archive.Snapshot{At: archive.Position{Origin: 1, Index: 2, Print: 3}}

// noise returns data that cannot be compressed.
func noise(size int) []byte {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	return data
}

func writeSnapshot(ctx context.Context, a *archive.Archive, size int) error {
	return a.WriteSnapshot(ctx, snapshot, int64(size), bytes.NewReader(noise(size)))
}

func list(ctx context.Context, a *archive.Archive) error {
	_, err := a.Origins(ctx)
	return err
}

// wantError also checks that the error has no secret.
func wantError(t *testing.T, err error, part string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), part) || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("got %v, want an error with %q", err, part)
	}
}
