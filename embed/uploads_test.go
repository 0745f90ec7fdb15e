package embed

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"mime/multipart"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/coordd/coordd/internal/test/must"
)

// serveUploads returns the client URL of a node with a handler at /upload.
func serveUploads(t *testing.T, h http.HandlerFunc) string {
	cfg := NewTestConfig(t.TempDir())
	cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
	cfg.Handlers = map[string]func(grpc.ClientConnInterface) http.Handler{
		"/upload": func(grpc.ClientConnInterface) http.Handler { return h },
	}
	return ready(t, start(t, cfg)).ClientURLs()[0]
}

func TestUploadIsRefusedBeforeItsBody(t *testing.T) {
	url := serveUploads(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) })
	conn := must.Get(net.Dial("tcp", strings.TrimPrefix(url, "http://")))(t)
	defer conn.Close()
	must.OK(t, conn.SetDeadline(time.Now().Add(bodyTimeout/2)))
	fmt.Fprint(conn, "POST /upload HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\nContent-Length: 10\r\n\r\n")
	if line, err := bufio.NewReader(conn).ReadString('\n'); !strings.Contains(line, "401") {
		t.Errorf("got %q, %v", line, err)
	}
}

func TestAbortedUploadLeavesNoFile(t *testing.T) {
	stored := make(chan string, 1)
	url := serveUploads(t, func(_ http.ResponseWriter, r *http.Request) {
		defer close(stored)
		if r.ParseMultipartForm(0) == nil {
			file := must.Value(r.MultipartForm.File["file"][0].Open())
			defer file.Close()
			stored <- file.(*os.File).Name()
		}
		panic(http.ErrAbortHandler)
	})
	var body bytes.Buffer
	form := multipart.NewWriter(&body)
	fmt.Fprint(must.Get(form.CreateFormFile("file", "name"))(t), "content")
	must.OK(t, form.Close())
	if r, err := http.Post(url+"/upload", form.FormDataContentType(), &body); err == nil {
		r.Body.Close()
		t.Fatalf("got %s", r.Status)
	}
	path := <-stored
	if _, err := os.Stat(path); path == "" || !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the file %q of the upload: %v", path, err)
	}
}
