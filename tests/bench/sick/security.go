package main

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
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const rootUser, appUser, password = "root", "app", "benchmark"

// writeCertificate writes one certificate for all members, which is its own authority. It returns
// the configuration of clients and the flags of members.
func writeCertificate(members []*member) (*tls.Config, []string, error) {
	const certFile, keyFile = sandboxDir + "/cert.pem", sandboxDir + "/key.pem"
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "member"}, IsCA: true, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0),
		KeyUsage:    x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, m := range members {
		template.IPAddresses = append(template.IPAddresses, net.ParseIP(m.ip))
	}
	certDER, errCert := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	keyDER, errKey := x509.MarshalPKCS8PrivateKey(key)
	if err := errors.Join(errCert, errKey); err != nil {
		return nil, nil, err
	}
	certPEM := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER})
	keyPEM := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(certPEM)
	flags := []string{
		"--cert-file", certFile, "--key-file", keyFile, "--peer-cert-file", certFile, "--peer-key-file", keyFile,
		"--peer-trusted-ca-file", certFile, "--peer-client-cert-auth",
		"--bcrypt-cost=4", // otherwise the logins of one trial would starve the trials beside it
	}
	return config, flags, errors.Join(os.WriteFile(certFile, certPEM, 0o600), os.WriteFile(keyFile, keyPEM, 0o600))
}

// enableAuth adds the users and enables authentication.
func (c *cluster) enableAuth(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, waitLimit)
	defer cancel()
	admin, err := c.etcdClient(ctx, "", c.bystander())
	if err != nil {
		return err
	}
	defer admin.Close()
	for _, name := range []string{rootUser, appUser} {
		err = errors.Join(err, errorOf(admin.UserAdd(ctx, name, password)), errorOf(admin.RoleAdd(ctx, name)),
			errorOf(admin.UserGrantRole(ctx, name, name)))
	}
	end, rights := clientv3.GetPrefixRangeEnd(keyPrefix), clientv3.PermissionType(clientv3.PermReadWrite)
	return errors.Join(err, errorOf(admin.RoleGrantPermission(ctx, appUser, keyPrefix, end, rights)), errorOf(admin.AuthEnable(ctx)))
}
