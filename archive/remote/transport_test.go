package remote

import (
	"encoding/pem"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testcert"
)

func TestUnusableCA(t *testing.T) {
	isolate(t)
	setenv(t, "AWS_ACCESS_KEY_ID="+keyID+" AWS_SECRET_ACCESS_KEY="+secretKey)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) }))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	const unusable = "-----BEGIN CERTIFICATE-----\nQQ==\n-----END CERTIFICATE-----\n"
	request := func(cas string) error {
		writeFile(t, "AWS_CA_BUNDLE", cas)
		store, err := Driver{}.Bucket(archive.Location{Bucket: "backups", Endpoint: server.URL, Region: "here"})
		if err != nil {
			return err
		}
		return store.Delete(t.Context(), "x")
	}
	// The copy of a system's bundle works in spite of it.
	must.OK(t, request(unusable+string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))))
	file, other := os.Getenv("AWS_CA_BUNDLE"), string(must.Get(os.ReadFile(testcert.New(t).File))(t))
	wantError(t, request(other+unusable), file+" holds an unusable certificate, number 2 in the file (x509: malformed")
	wantError(t, request(unusable), file+" holds an unusable certificate, number 1")
}
