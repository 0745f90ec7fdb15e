package main

// This file has the systems with mutual TLS on both ports and with authentication. Their clients log
// in with the certificate of a user that is not root.

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/coordd/coordd/secret"
	"github.com/coordd/coordd/tests/bench/internal/host"
)

const (
	withSecret, etcdWithTLS = "secret", "etcd-tls" // systems
	rootUser, appUser       = "root", "app"
	secretFile              = "cluster.secret"
)

// secureWorkloads need no rights of root.
var secureWorkloads = []string{"put-1", "put-64", "put-512", "get-64", "get-512", "sget-64", "mixed-64", "txn-64"}

// configureHTTPS is like configureFlags, with TLS and further flags. root connects as that user.
func configureHTTPS(r *run, c *cluster, root *tls.Config, flags ...string) error {
	err := configureFlags(r, c)
	for _, m := range c.nodes {
		for i, arg := range m.args {
			m.args[i] = strings.ReplaceAll(arg, "http://", "https://")
		}
		m.args, m.rootTLS = append(m.args, flags...), root
	}
	return err
}

func configureSecret(r *run, c *cluster) error {
	file := filepath.Join(c.top, secretFile)
	if err := os.WriteFile(file, secret.New(), 0o600); err != nil {
		return err
	}
	source, err := secret.Open(file, nil)
	if err != nil {
		return err
	}
	root := new(tls.Config)
	(&secret.Dialer{Source: source, Port: secret.ClientPort}).Configure(root)
	return configureHTTPS(r, c, root, "--secret-file", file)
}

// issueCredentials prepares a cluster with a secret.
func issueCredentials(ctx context.Context, t *trial) error {
	if err := addUsers(ctx, t, appUser); err != nil {
		return err
	}
	dir := filepath.Join(t.top, appUser)
	if _, err := host.Output(ctx, "", t.system.program, "credentials", appUser, "--out", dir, "--endpoints", t.nodes[0].address,
		"--secret-file", filepath.Join(t.top, secretFile), "--dial-timeout=1m", "--command-timeout=1m"); err != nil {
		return err
	}
	folder, err := secret.ReadFile(dir)
	if err == nil {
		t.appTLS, err = folder.TLS()
	}
	return err
}

// configureCertificates writes a certificate for each user, which is its own authority. Members have root's.
func configureCertificates(r *run, c *cluster) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	files := map[string][]byte{"key": pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})}
	configs, trusted := map[string]*tls.Config{}, x509.NewCertPool()
	for _, user := range []string{rootUser, appUser} {
		template := &x509.Certificate{
			Subject: pkix.Name{CommonName: user}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
			NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0),
		}
		der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
		if err != nil {
			return err
		}
		files[user] = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
		files["ca"] = append(files["ca"], files[user]...)
		configs[user] = &tls.Config{RootCAs: trusted, Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}
	}
	trusted.AppendCertsFromPEM(files["ca"])
	flags := []string{"--client-cert-auth", "--peer-client-cert-auth"}
	for name, flag := range map[string]string{"ca": "trusted-ca-file", rootUser: "cert-file", "key": "key-file"} {
		file := filepath.Join(c.top, name+".pem")
		if err := os.WriteFile(file, files[name], 0o600); err != nil {
			return err
		}
		flags = append(flags, "--"+flag, file, "--peer-"+flag, file)
	}
	c.appTLS = configs[appUser]
	if err := configureHTTPS(r, c, configs[rootUser], flags...); err != nil {
		return err
	}
	for _, m := range c.nodes { // etcd serves gRPC more slowly on a port with TLS that also has HTTP
		if m.pagesAddress, err = c.reserve(); err != nil {
			return err
		}
		m.args = append(m.args, "--listen-client-http-urls", "https://"+m.pagesAddress)
	}
	return nil
}

// enableAuth prepares a cluster with certificates.
func enableAuth(ctx context.Context, t *trial) error { return addUsers(ctx, t, rootUser, appUser) }

// addUsers adds users that may use all keys, and enables authentication.
func addUsers(ctx context.Context, t *trial, names ...string) error {
	ctx, cancel := context.WithTimeout(ctx, waitLimit)
	defer cancel()
	c, err := clientv3.New(clientv3.Config{Endpoints: addresses(t.nodes[:1]), TLS: t.nodes[0].rootTLS, Logger: zap.NewNop()})
	if err != nil {
		return err
	}
	defer c.Close()
	note := func(_ any, failed error) { err = errors.Join(err, failed) }
	for _, name := range names {
		note(c.UserAddWithOptions(ctx, name, "", &clientv3.UserAddOptions{NoPassword: true}))
		note(c.RoleAdd(ctx, name))
		note(c.RoleGrantPermission(ctx, name, "\x00", "\x00", clientv3.PermissionType(clientv3.PermReadWrite)))
		note(c.UserGrantRole(ctx, name, name))
	}
	note(c.AuthEnable(ctx))
	return errors.Join(err, t.awaitServing(ctx, t.nodes...)) // then all members know the users
}
