package remote

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/iotest"

	"filippo.io/age"

	"github.com/coordd/coordd/internal/test/must"
)

func TestIdentityFileFromAnEditor(t *testing.T) {
	identity, err := age.GenerateHybridIdentity()
	must.OK(t, err)
	encrypt, err := Driver{}.Encrypter([]string{identity.Recipient().String()})
	must.OK(t, err)
	var sealed bytes.Buffer
	w, err := encrypt(&sealed)
	must.OK(t, err)
	_, err = io.WriteString(w, "text")
	must.OK(t, errors.Join(err, w.Close()))

	file := filepath.Join(t.TempDir(), "identity")
	must.OK(t, os.WriteFile(file, []byte("\ufeff# a comment\r  \r\n "+identity.String()+" \r"), 0o600))
	decrypt, err := Driver{}.Decrypter(file)
	must.OK(t, err)
	r, err := decrypt(&sealed)
	must.OK(t, err)
	must.OK(t, iotest.TestReader(r, []byte("text")))
}
