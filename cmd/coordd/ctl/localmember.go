package ctl

// This file connects with the settings of the member on this machine.

import (
	"cmp"
	"errors"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/cmd/coordd/offline"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/pkg/keytext"
)

// adopt takes the secret or the certificates of a member, unless the flags name others.
func (cn *connection) adopt(member *embed.Config) error {
	plain := func(e string) bool { return strings.HasPrefix(e, "http:") || strings.HasPrefix(e, "unix:") }
	if slices.ContainsFunc(cn.endpoints, plain) || cmp.Or(cn.secretFile, cn.credentials, cn.cert) != "" {
		return nil
	}
	if cn.ca == "" {
		cn.secretFile = member.SecretFile
	}
	files := member.ClientTLS
	cn.ca = cmp.Or(cn.ca, files.TrustedCAFile)
	if member.SecretFile == "" && files.TrustedCAFile != "" {
		cn.cert = cmp.Or(files.ClientCertFile, files.CertFile)
		cn.key = cmp.Or(files.ClientKeyFile, files.KeyFile)
	}
	return cn.readIdentity("--")
}

// choosingFlags are the flags that choose a cluster or an identity. Their variables count as flags.
var choosingFlags = []string{
	"endpoints", "discovery-srv", "credentials", "secret-file", "cacert", "cert", "key", "user", "auth-jwt-token",
	"insecure-transport", "insecure-skip-tls-verify",
}

// packagedHelp is a paragraph in the help of the commands that call orPackagedMember.
const packagedHelp = "Without flags or variables for the connection, it tries the default endpoint, and then the " +
	"member in\n" + offline.PackagedSettings + ".\n\n"

// orPackagedMember calls ask. If that fails with the default connection, and the packages run a member on this machine
// that needs another one, it changes the connection to that member's, and calls ask again.
func (s *settings) orPackagedMember(cmd *cobra.Command, ask func() error) error {
	failed := ask()
	if failed == nil || errors.Is(failed, cli.ErrInterrupted) || s.packaged == nil ||
		slices.ContainsFunc(choosingFlags, cmd.Flags().Changed) {
		return failed
	}
	member, err := s.packaged(cmd.Context())
	if err == nil && (member == nil || slices.ContainsFunc(member.ListenClientURLs, servesDefaultEndpoint)) {
		return failed
	}
	tried := s.endpoints[0]
	if err == nil {
		s.endpoints = member.AdvertiseClientURLs
		err = s.adopt(member)
	}
	if err == nil {
		_, err = s.tlsFiles()
	}
	if err != nil {
		cli.Note(cmd, "Note: cannot use the settings in %s: %v", offline.PackagedSettings, err)
		return failed
	}
	flags := append([]string{"--endpoints", strings.Join(s.endpoints, ",")}, s.connectionFlags()...)
	cli.Note(cmd, "Note: the default endpoint %s has failed, so this command uses the settings in %s: %s",
		tried, offline.PackagedSettings, keytext.Command(flags...))
	return ask()
}

// servesDefaultEndpoint reports whether a listener is the one that a command without flags reaches.
func servesDefaultEndpoint(listen string) bool {
	u, err := url.Parse(listen)
	return err == nil && u.Scheme == "http" && u.Port() == "2379" &&
		slices.Contains([]string{"0.0.0.0", "::", "127.0.0.1", "localhost"}, u.Hostname())
}
