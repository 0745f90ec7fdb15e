package remote

import (
	"fmt"
	"strings"
	"testing"

	"filippo.io/age"
)

func TestSpellingsOfIdentities(t *testing.T) {
	identity, err := age.GenerateX25519Identity()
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
