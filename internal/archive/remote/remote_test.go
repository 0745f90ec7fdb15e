package remote

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/iotest"

	"filippo.io/age"

	"github.com/coordd/coordd/internal/archive"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestIdentityFileFromAnEditor(t *testing.T) {
	identity, err := age.GenerateX25519Identity()
	must(t, err)
	encrypt, err := Driver{}.Encrypter([]string{identity.Recipient().String()})
	must(t, err)
	var sealed bytes.Buffer
	w, err := encrypt(&sealed)
	must(t, err)
	_, err = io.WriteString(w, "text")
	must(t, errors.Join(err, w.Close()))

	file := filepath.Join(t.TempDir(), "identity")
	must(t, os.WriteFile(file, []byte("\ufeff# a comment\r  \r\n "+identity.String()+" \r"), 0o600))
	decrypt, err := Driver{}.Decrypter(file)
	must(t, err)
	r, err := decrypt(&sealed)
	must(t, err)
	must(t, iotest.TestReader(r, []byte("text")))
}

// A source that fails must leave no object, also if its error looks like an end.
func TestFailedSourceAbortsTheUpload(t *testing.T) {
	var mu sync.Mutex
	var methods []string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		mu.Lock()
		defer mu.Unlock()
		if methods = append(methods, r.Method); r.Method == http.MethodDelete {
			w.WriteHeader(http.StatusNoContent)
		} else if r.Method == http.MethodPost {
			_, _ = io.WriteString(w, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
		}
	}))
	defer server.Close()
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	store, err := Driver{}.Bucket(archive.Location{Bucket: "bucket", Endpoint: server.URL, Region: "here"})
	must(t, err)
	source := io.MultiReader(bytes.NewReader(make([]byte, partBytes+1)), iotest.ErrReader(io.ErrUnexpectedEOF))
	err = store.Put(t.Context(), "name", source, -1)
	mu.Lock()
	defer mu.Unlock()
	if got := strings.Join(methods, " "); !errors.Is(err, io.ErrUnexpectedEOF) || got != "POST PUT DELETE" {
		t.Errorf("got %v after %s", err, got)
	}
}
