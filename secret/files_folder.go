package secret

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/coordd/coordd/pkg/userfile"
)

// names are the files of a folder, in the order in which they are written.
// The key of the client is last, so its pair fits only when all are complete.
var names = []string{CAFile, CertFile, ServerCertFile, ServerKeyFile, KeyFile}

// FolderOrder describes the credentials for a folder.
type FolderOrder struct {
	Claim
	Set *Set
	// Hosts are the hosts in the server certificate of a proxy.
	Hosts []string
	// Authorities are written to ca.pem, besides the CAs of Set.
	Authorities []*x509.Certificate
}

// Folder is the content of a folder with credentials.
type Folder struct {
	dir   string
	files map[string][]byte // by name
}

// ReadFile returns the content of a folder, which need not exist.
func ReadFile(dir string) (Folder, error) {
	f := Folder{dir, map[string][]byte{}}
	for _, name := range names {
		if content, err := read(filepath.Join(dir, name)); err == nil {
			f.files[name] = content
		} else if !errors.Is(err, fs.ErrNotExist) {
			return f, err
		}
	}
	return f, nil
}

// Certificates returns the usable certificates in a PEM file, for those who only describe or recognize it. Whoever
// trusts the file must report the error of [userfile.Certificates].
func Certificates(content []byte) []*x509.Certificate {
	usable, _ := userfile.Certificates(content)
	return usable
}

// claim returns what the client certificate states, if a secret has issued it.
func (f Folder) claim() (Claim, bool) {
	if list := Certificates(f.files[CertFile]); len(list) > 0 {
		return Stated(list[0])
	}
	return Claim{}, false
}

// OtherAuthorities returns the authorities in ca.pem that do not follow from a secret.
func (f Folder) OtherAuthorities() []*x509.Certificate {
	return slices.DeleteFunc(Certificates(f.files[CAFile]), ofSecret)
}

func ofSecret(cert *x509.Certificate) bool { return ServerSecret(cert) != "" }

// Check returns an error if the order would overwrite anything but earlier credentials of its user.
// The order has the present generation of the user, if there is one.
func (f Folder) Check(o FolderOrder) error {
	old, issued := f.claim()
	server := o.Kind != KindProxy || slices.ContainsFunc(Certificates(f.files[ServerCertFile]), ofSecret)
	ours := map[string]bool{
		CAFile:         slices.ContainsFunc(Certificates(f.files[CAFile]), ofSecret),
		CertFile:       issued,
		KeyFile:        issued,
		ServerCertFile: server,
		ServerKeyFile:  server,
	}
	for _, name := range names {
		if len(f.files[name]) > 0 && !ours[name] {
			return fmt.Errorf("%s is damaged, or \"coordd credentials\" has not written it", filepath.Join(f.dir, name))
		}
	}
	switch {
	case !issued:
	case old.User != o.User:
		return fmt.Errorf("%s has the credentials of the user %q", f.dir, old.User)
	case old.Kind != o.Kind:
		return fmt.Errorf("%s has the credentials of a %s, not of a %s (see --proxy)", f.dir, old.Kind, o.Kind)
	case old.Generation != o.Generation && !slices.Contains(o.Set.IDs(), old.Secret):
		return fmt.Errorf("%s has credentials of the secret %s, which may be that of another cluster", f.dir, old.Secret)
	}
	return nil
}

// Renew returns the folder with new credentials. It writes nothing.
func (f Folder) Renew(o FolderOrder) (Folder, error) {
	ca := o.Set.CA()
	for _, cert := range o.Authorities {
		if !ofSecret(cert) { // an earlier ca.pem must not keep a removed secret trusted
			ca = append(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})...)
		}
	}
	next := Folder{f.dir, map[string][]byte{CAFile: ca}}
	old, _ := f.claim()
	// After an interruption, the key of a proxy's server may be from before a revocation.
	_, interrupted := tls.X509KeyPair(f.files[CertFile], f.files[KeyFile])
	add := func(cert, key string, pair Pair, err error) error {
		if err == nil && interrupted == nil && old.Generation == o.Generation {
			pair, err = o.Set.keepKey(pair, Pair{Cert: f.files[cert], Key: f.files[key]})
		}
		next.files[cert] = pair.Cert
		next.files[key] = pair.Key
		return err
	}
	pair, err := o.Set.Client(o.Claim)
	if err = add(CertFile, KeyFile, pair, err); err != nil || o.Kind != KindProxy {
		return next, err
	}
	pair, err = o.Set.proxyServer(o.Hosts, o.Expiry)
	return next, add(ServerCertFile, ServerKeyFile, pair, err)
}

// TLS returns the configuration of a client with these credentials.
func (f Folder) TLS() (*tls.Config, error) {
	pair, err := tls.X509KeyPair(f.files[CertFile], f.files[KeyFile])
	if err != nil {
		return nil, err
	}
	certs, err := userfile.Certificates(f.files[CAFile])
	if err != nil {
		return nil, fmt.Errorf("%s %w", filepath.Join(f.dir, CAFile), err)
	}
	roots := x509.NewCertPool()
	for _, cert := range certs {
		roots.AddCert(cert)
	}
	return &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: roots, MinVersion: tls.VersionTLS12}, nil
}

// Write creates the folder if it is missing, and writes the files that differ.
func (f Folder) Write() error {
	if _, err := os.Stat(f.dir); err != nil {
		if err := os.MkdirAll(f.dir, 0o755); err != nil {
			return err
		}
		if err := syncParent(f.dir); err != nil {
			return err
		}
	}
	for _, name := range names {
		path, content, mode := filepath.Join(f.dir, name), f.files[name], fs.FileMode(0o644)
		old, err := read(path)
		if content == nil || bytes.Equal(old, content) {
			continue
		}
		if name == KeyFile || name == ServerKeyFile {
			mode = 0o600
		}
		if err == nil && len(old) == 0 { // nobody has chosen the mode of a placeholder for a key
			if err := os.Chmod(path, mode); err != nil {
				return err
			}
		}
		if err := replace(path, content, mode); err != nil {
			return err
		}
	}
	return nil
}
