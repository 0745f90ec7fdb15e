package main

// This file has what both proxies need for a cluster with a secret.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/pkg/dial"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/secret"
)

// The steps to credentials. A gateway only probes, for which a user without rights is enough.
const (
	gatewayStep = "set --credentials to a folder from `coordd credentials NAME --out DIR`"
	proxyStep   = "set --credentials to a folder from `coordd credentials NAME --proxy HOSTS --out DIR`"
)

// refuseSecret makes the command of a proxy respond to --secret-file with the step to take instead.
func refuseSecret(start *cobra.Command, step string) {
	const name = "secret-file"
	start.Flags().String(name, "", "refused")
	start.Flags().Lookup(name).Hidden = true
	start.PreRunE = func(*cobra.Command, []string) error {
		switch f := start.Flags(); {
		case f.Changed(name):
			return errors.New("a proxy must not have the secret, which makes its holder root and a member: " + step)
		case f.Changed("credentials") && f.Lookup("credentials").Value.String() == "":
			return errors.New("--credentials is empty: " + step)
		}
		return nil
	}
}

// clientFiles returns the files of a client in the folder of --credentials.
func clientFiles(dir, step string) (t transport.TLSOptions, err error) {
	if secret.CheckPath(dir) != nil {
		return t, errors.New("--credentials is the secret, which a proxy must not have: " + step)
	}
	if info, err := os.Stat(dir); err != nil {
		return t, fmt.Errorf("%w: %s", err, step)
	} else if !info.IsDir() {
		return t, fmt.Errorf("%s is not a folder: %s", dir, step)
	}
	t.TrustedCAFile = filepath.Join(dir, secret.CAFile)
	t.CertFile = filepath.Join(dir, secret.CertFile)
	t.KeyFile = filepath.Join(dir, secret.KeyFile)
	return t, nil
}

// readCredentials sets the files of --credentials as if their own flags named them. Another certificate
// for clients takes precedence.
func (o *grpcProxyFlags) readCredentials() (err error) {
	if o.credentials == "" {
		return nil
	}
	if t := o.cluster; cmp.Or(t.CertFile, t.KeyFile, t.TrustedCAFile) != "" || t.InsecureSkipVerify || o.autoTLS {
		return errors.New("--credentials takes the place of --cert, --key, --cacert, --insecure-skip-tls-verify and --auto-tls: omit them")
	}
	if o.clients.CertFile == "" && o.clients.KeyFile == "" {
		o.clients.CertFile = filepath.Join(o.credentials, secret.ServerCertFile)
		o.clients.KeyFile = filepath.Join(o.credentials, secret.ServerKeyFile)
	}
	o.cluster, err = clientFiles(o.credentials, proxyStep)
	return err
}

// checkNoUser returns an error if members would take the present certificate for a login.
func checkNoUser(own *transport.ClientTLS) error {
	cert := own.Certificate()
	if cert == nil {
		return nil
	}
	switch claim, issued := secret.Stated(cert); {
	case claim.Kind == secret.KindProxy:
	case issued:
		return fmt.Errorf("these are the credentials of the user %q, whose rights every client of the proxy would get: %s", claim.User, proxyStep)
	case cert.Subject.CommonName != "":
		return fmt.Errorf("cert has non empty Common Name (%s): members would give every client the rights of that user; "+
			"use a certificate without a common name", cert.Subject.CommonName)
	}
	return nil
}

// withoutUser repeats checkNoUser before each handshake, because a renewal may bring the wrong files.
func withoutUser(own *transport.ClientTLS) client.Option {
	return client.WithDialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial.Dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		if err := checkNoUser(own); err != nil {
			return nil, errors.Join(err, conn.Close())
		}
		return conn, nil
	})
}
