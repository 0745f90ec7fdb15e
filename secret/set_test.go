package secret

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The bytes 0 to 31.
const vector, vectorID = "coordd-secret-1-000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f630dcd29", "24f8b03f"

func parse(t testing.TB, lines ...[]byte) *Set {
	t.Helper()
	set, err := Parse(slices.Concat(lines...))
	if err != nil {
		t.Fatal(err)
	}
	return set
}

// Issued credentials depend on these values. The keys and the id were computed with Python's hmac.
func TestVectors(t *testing.T) {
	set := parse(t, []byte(vector))
	for p, want := range map[purpose]string{
		forMembers: "c4413ca243d24db792f6823f23720be2f3322782f8da019f6125b7004de449c7",
		forServers: "573ccfe81c861ca8592ece972b13b8279cd344e2d3e9c3e75e59590bb7470cbd",
		forClients: "b348306919adf7bfb6223a293fa8aa2e57de033f1731e5faf2b43ad3ca826cde",
	} {
		a := set.oldest().authorities[p]
		if key, _ := a.key.Bytes(); hex.EncodeToString(key) != want {
			t.Errorf("the key for %s is %x", p, key)
		}
		public, _ := a.key.PublicKey.Bytes()
		sum := sha256.Sum256(public)
		if a.cert.Subject.String() != fmt.Sprintf("CN=%s %s,O=coordd secret", p, vectorID) || !bytes.Equal(a.cert.SubjectKeyId, sum[:20]) {
			t.Errorf("the authority is %v with the key id %x", a.cert.Subject, a.cert.SubjectKeyId)
		}
	}
	if !bytes.Equal(set.CA(), parse(t, []byte(vector)).CA()) {
		t.Error("two holders write different ca.pem")
	}
	if text := fmt.Sprintf("%v %+v %#v", set, *set, set); strings.Contains(text, "1 2 3") || strings.Contains(text, "0x1, 0x2") {
		t.Errorf("a formatted set shows its secret: %s", text)
	}
}

func TestSpellings(t *testing.T) {
	utf16 := "\xff\xfe" + strings.Join(strings.Split(vector+"\r\n", ""), "\x00") + "\x00"
	for _, text := range []string{
		vector + "\r\n", "\ufeff" + vector, " \t" + vector + "\u00a0 \n\n", "# ours\r" + vector + " # 2026", utf16,
		vector + vector, vector + "\n\ufeff" + vector, strings.ToUpper(vector),
	} {
		if set, err := Parse([]byte(text)); err != nil || set.String() != vectorID {
			t.Errorf("%q: %v, %v", text, set, err)
		}
	}
}

func TestRefusedFiles(t *testing.T) {
	var many []byte
	for range maxSecrets + 1 {
		many = append(many, New()...)
	}
	cases := map[string]string{
		"": "empty", "# " + vector: "empty", "correct-horse": "not a secret", vector + "\n" + vector[:50]: "line 2",
		vector + "00": "damaged", strings.Replace(vector, "1f", "1e", 1): "damaged", strings.Replace(vector, "1f", "1x", 1): "damaged",
		strings.Replace(vector, "-1-", "-2-", 1): "unknown version", string(many): "limit",
	}
	for n := 1; n < len(vector); n++ {
		cases[vector[:n]] = "cut short"
	}
	for text, want := range cases {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "0102") {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
	if _, err := Open(vector, nil); err == nil || strings.Contains(err.Error(), "0102") {
		t.Errorf("a secret as the path: %v", err)
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte("\ufeff# a\r\n" + vector))
	f.Fuzz(func(t *testing.T, content []byte) {
		if set, err := Parse(content); err == nil {
			if id := set.IDs()[0]; parse(t, set.Line(id)).String() != id {
				t.Error("the line has another secret")
			}
		}
	})
}

// A source keeps its set while the file is cut, missing or that of another cluster.
func TestSourceFollowsItsFile(t *testing.T) {
	a, b, path := New(), New(), filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(path, a, 0o600); err != nil {
		t.Fatal(err)
	}
	changes := 0
	source, err := Open(path, func(*Set, error) { changes++ })
	if err != nil {
		t.Fatal(err)
	}
	both := slices.Concat(a, b)
	for i, step := range []struct{ file, used []byte }{{a[:40], a}, {b, a}, {nil, a}, {a, a}, {both, both}, {b, b}} {
		if err = os.Remove(path); step.file != nil {
			err = os.WriteFile(path, step.file, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		set := source.Set()
		_, err := source.Reload()
		if set.String() != parse(t, step.used).String() || (err == nil) != bytes.Equal(step.file, step.used) || changes != i+1 {
			t.Errorf("step %d: set %v, error %v, %d changes", i, set, err, changes)
		}
	}
}
