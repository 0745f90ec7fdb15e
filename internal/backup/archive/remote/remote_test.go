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
