package auth

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/conformance/target"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
)

// jwtKeys writes an RSA key pair and returns it with its files.
func jwtKeys(t testing.TB) (key *rsa.PrivateKey, pub, priv string) {
	t.Helper()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	target.Must(t, err)
	dir := t.TempDir()
	pub, priv = filepath.Join(dir, "pub.pem"), filepath.Join(dir, "priv.pem")
	der, err := x509.MarshalPKIXPublicKey(&key.PublicKey)
	target.Must(t, err)
	target.Must(t, os.WriteFile(pub, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}), 0o600))
	target.Must(t, os.WriteFile(priv, pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}), 0o600))
	return key, pub, priv
}

var b64 = base64.RawURLEncoding

// sign makes an RS256 token with the claims.
func sign(t testing.TB, key *rsa.PrivateKey, claims map[string]any) string {
	t.Helper()
	body, _ := json.Marshal(claims)
	s := b64.EncodeToString([]byte(`{"alg":"RS256","typ":"JWT"}`)) + "." + b64.EncodeToString(body)
	h := sha256.Sum256([]byte(s))
	sig, err := rsa.SignPKCS1v15(rand.Reader, key, crypto.SHA256, h[:])
	target.Must(t, err)
	return s + "." + b64.EncodeToString(sig)
}

// A JWT names the user, the auth revision and the expiry; it is good after a restart, and refused
// when forged, unsigned or out of date.
func TestJWT(t *testing.T) {
	_, pub, priv := jwtKeys(t)
	m, a := one(t, "--auth-token", "jwt,pub-key="+pub+",priv-key="+priv+",sign-method=RS256,ttl=10m")
	addUser(t, ctx(t), a, "u", "pw", perm{both, "k", ""})
	enable(t, a)
	token := login(t, a, "u", "pw")
	parts := strings.Split(token, ".")
	if len(parts) != 3 {
		t.Fatalf("token %q has not three parts", token)
	}
	raw, err := b64.DecodeString(parts[1])
	target.Must(t, err)
	var claims struct {
		Username string
		Revision uint64
		Exp      int64
	}
	target.Must(t, json.Unmarshal(raw, &claims))
	st, err := a.AuthStatus(ctx(t), &pb.AuthStatusRequest{})
	target.Must(t, err)
	if left := time.Until(time.Unix(claims.Exp, 0)); claims.Username != "u" || claims.Revision != st.AuthRevision || left < 9*time.Minute || left > 11*time.Minute {
		t.Errorf("claims %s with auth revision %d", raw, st.AuthRevision)
	}
	u := target.WithToken(target.Ctx(t, time.Minute), token)
	target.Must(t, put(u, a, "k"))
	target.WantStatus(t, "foreign key", put(u, a, "x"), codes.PermissionDenied, denied)

	exp := time.Now().Add(time.Hour).Unix()
	other, _, _ := jwtKeys(t)
	none := b64.EncodeToString([]byte(`{"alg":"none","typ":"JWT"}`)) + "." + parts[1] + "."
	for what, bad := range map[string]string{
		"signed with another key": sign(t, other, map[string]any{"username": "root", "revision": st.AuthRevision, "exp": exp}),
		"unsigned":                none,
		"signature cut off":       parts[0] + "." + parts[1] + ".",
		"payload changed":         parts[0] + "." + b64.EncodeToString([]byte(strings.Replace(string(raw), `"u"`, `"root"`, 1))) + "." + parts[2],
	} {
		target.WantStatus(t, what, get(target.WithToken(ctx(t), bad), a, "k", ""), codes.Unauthenticated, badToken)
	}

	m.Kill()
	m.Start()
	m.WaitReady()
	a = m.API()
	target.Must(t, put(u, a, "k"))
	root := as(t, a, "root", "rootpw")
	cli := m.Client(target.User("u", "pw"))
	if _, err := cli.Get(ctx(t), "k"); err != nil {
		t.Fatal(err)
	}
	_, err = a.RoleAdd(root, &pb.AuthRoleAddRequest{Name: "another"})
	target.Must(t, err)
	target.WantStatus(t, "write with a token older than the last change", put(u, a, "k"), codes.InvalidArgument, oldRev)
	target.WantStatus(t, "read with a token older than the last change", get(u, a, "k", ""), codes.InvalidArgument, oldRev)
	if _, err := cli.Put(ctx(t), "k", "2"); err != nil {
		t.Errorf("the client did not log in again: %v", err)
	}
}

// A JWT past its expiry is an invalid token, and the client logs in again by itself.
func TestJWTExpiry(t *testing.T) {
	_, pub, priv := jwtKeys(t)
	m, a := one(t, "--auth-token", "jwt,pub-key="+pub+",priv-key="+priv+",sign-method=RS256,ttl=2s")
	addUser(t, ctx(t), a, "u", "pw", perm{both, "k", ""})
	enable(t, a)
	u := as(t, a, "u", "pw")
	cli := m.Client(target.User("u", "pw"))
	if _, err := cli.Get(ctx(t), "k"); err != nil {
		t.Fatal(err)
	}
	target.Must(t, get(u, a, "k", ""))
	target.Eventually(t, 8*time.Second, "expiry", func() error {
		if err := get(u, a, "k", ""); err != nil {
			target.WantStatus(t, "expired", err, codes.Unauthenticated, badToken)
			return nil
		}
		return os.ErrDeadlineExceeded
	})
	if _, err := cli.Get(ctx(t), "k"); err != nil {
		t.Errorf("client after expiry: %v", err)
	}
}

// A member that has only the public key accepts tokens signed elsewhere and cannot sign its own.
func TestJWTVerifyOnly(t *testing.T) {
	key, pub, _ := jwtKeys(t)
	_, a := one(t, "--auth-token", "jwt,pub-key="+pub+",sign-method=RS256")
	addUser(t, ctx(t), a, "u", "pw", perm{both, "k", ""})
	addRoot(t, a)
	_, err := a.AuthEnable(ctx(t), &pb.AuthEnableRequest{})
	target.Must(t, err)
	_, err = a.Authenticate(ctx(t), &pb.AuthenticateRequest{Name: "u", Password: "pw"})
	target.WantStatus(t, "login", err, codes.Unknown, "auth: token signing attempted with verify-only key")
	st, err := a.AuthStatus(ctx(t), &pb.AuthStatusRequest{})
	target.Must(t, err)
	good := sign(t, key, map[string]any{"username": "u", "revision": st.AuthRevision, "exp": time.Now().Add(time.Hour).Unix()})
	target.Must(t, put(target.WithToken(ctx(t), good), a, "k"))
	unknown := sign(t, key, map[string]any{"username": "nobody", "revision": st.AuthRevision, "exp": time.Now().Add(time.Hour).Unix()})
	target.WantStatus(t, "token of an unknown user", put(target.WithToken(ctx(t), unknown), a, "k"), codes.PermissionDenied, denied)
	expired := sign(t, key, map[string]any{"username": "u", "revision": st.AuthRevision, "exp": time.Now().Add(-time.Hour).Unix()})
	target.WantStatus(t, "expired token", put(target.WithToken(ctx(t), expired), a, "k"), codes.Unauthenticated, badToken)
}

// The role of a user made before authentication was enabled, with a grant on every key, opens
// everything but management.
func TestGrantOnEveryKey(t *testing.T) {
	_, a := one(t)
	addUser(t, ctx(t), a, "u", "pw", perm{authpb.Permission_READWRITE, "\x00", "\x00"})
	enable(t, a)
	u := as(t, a, "u", "pw")
	target.Must(t, put(u, a, "anything"))
	target.Must(t, get(u, a, "\x00", "\x00"))
	_, err := a.Compact(u, &pb.CompactionRequest{Revision: 1})
	target.WantStatus(t, "compact", err, codes.PermissionDenied, denied)
}
