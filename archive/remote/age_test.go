package remote

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"filippo.io/age"

	"github.com/coordd/coordd/internal/test/must"
)

func TestSpellingsOfIdentities(t *testing.T) {
	identity, err := age.GenerateHybridIdentity()
	if err != nil {
		t.Fatal(err)
	}
	fill := strings.NewReplacer("KEY", identity.String(), "PUBLIC", identity.Recipient().String())
	for text, want := range map[string]string{
		"# public key: PUBLIC\r\n KEY \r\n": "1 keys", "KEY\ufeff# created\nKEY": "2 keys", "KEY # old\rKEY": "2 keys",
		"": "empty", "# created KEY": "only comments", "PUBLIC": "line 1 is a public key", "KEY\r\n\r\nKEYKEY": "line 3 is not",
	} {
		all, err := parseIdentities(fill.Replace(text))
		if got := fmt.Sprint(len(all), " keys, ", err); !strings.Contains(got, want) || strings.Contains(got, identity.String()) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

func TestClassicAndPostQuantumKeys(t *testing.T) {
	//lint:ignore SA1019 existing archives have such keys
	classic := must.Get(age.GenerateX25519Identity())(t)
	hybrid := must.Get(age.GenerateHybridIdentity())(t)
	file := filepath.Join(t.TempDir(), "identity")
	must.OK(t, os.WriteFile(file, []byte(classic.String()+"\n"+hybrid.String()), 0o600))
	decrypt := must.Get(Driver{}.Decrypter(file))(t)

	recipients := []string{classic.Recipient().String(), hybrid.Recipient().String()}
	for _, recipient := range recipients {
		var sealed bytes.Buffer
		encrypt := must.Get(Driver{}.Encrypter([]string{recipient}))(t)
		w := must.Get(encrypt(&sealed))(t)
		must.Get(io.WriteString(w, "text"))(t)
		must.OK(t, w.Close())
		must.OK(t, iotest.TestReader(must.Get(decrypt(&sealed))(t), []byte("text")))
	}
	if _, err := (Driver{}).Encrypter(recipients); err == nil || !strings.Contains(err.Error(), "post-quantum") {
		t.Errorf("both kinds together: got %v", err)
	}
}
