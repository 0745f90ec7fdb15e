package remote

// This file gets keys from the cloud, from a single sign-on, and from a program. The library would look only at the
// variables of the process, so these functions pass it those of the settings.

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"os/exec"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/coordd/coordd/internal/base/userfile"
)

// fromCloud returns the keys of the container, or else those of the machine.
func (s settings) fromCloud(c *credentials.CredContext) (keys credentials.Value, _ error) {
	if err := s.env.checkIAM(); err != nil {
		return keys, err
	}
	var iam credentials.IAM
	box := &iam.Container
	box.CredentialsRelativeURI = s.env.get("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")
	box.CredentialsFullURI = s.env.get("AWS_CONTAINER_CREDENTIALS_FULL_URI")
	box.AuthorizationToken = s.env["AWS_CONTAINER_AUTHORIZATION_TOKEN"]
	libraryHasToken := os.Getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN") != ""
	if box.CredentialsRelativeURI != "" || box.CredentialsFullURI == "" || libraryHasToken {
		return iam.RetrieveWithCredContext(c)
	}
	if file := s.env.get("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"); file != "" {
		token, err := userfile.Read(file)
		if err != nil {
			return keys, fmt.Errorf("cannot read the token of the container: %w", err)
		}
		box.AuthorizationToken = string(token)
	} else if box.AuthorizationToken == "" || !isLoopback(box.CredentialsFullURI) {
		// The library refuses other hosts.
		box.AuthorizationToken = ""
		return iam.RetrieveWithCredContext(c)
	}
	// Beside a full URI, the library takes the field of the token for the name of a file. Beside a relative URI, it
	// sends the token to the endpoint.
	iam.Endpoint = box.CredentialsFullURI
	box.CredentialsRelativeURI = "/"
	return iam.RetrieveWithCredContext(c)
}

// isLoopback reports whether the host of a URL is localhost or a loopback address.
func isLoopback(rawURL string) bool {
	u, err := url.Parse(rawURL)
	if err != nil {
		return false
	}
	ip, _ := netip.ParseAddr(u.Hostname())
	return ip.IsLoopback() || u.Hostname() == "localhost"
}

// singleSignOn returns the keys for the token that "aws sso login" has stored.
func (s settings) singleSignOn(files profiles, name string) source {
	from := &credentials.FileAWSCredentials{Profile: name}
	// The library reads either the two files that the process names, or one other.
	if s.env.has("AWS_CONFIG_FILE") || s.env.has("AWS_SHARED_CREDENTIALS_FILE") {
		from.Filename = cmp.Or(files.signOns[name], files.configPath)
	}
	return from.RetrieveWithCredContext
}

// fromProgram returns the keys that the credential_process of a profile prints. The command has at least one word.
func (s settings) fromProgram(command []string) source {
	return func(*credentials.CredContext) (keys credentials.Value, _ error) {
		program := exec.Command(command[0], command[1:]...)
		program.Env = s.env.all()
		out, err := program.Output()
		if err != nil {
			return keys, err
		}
		var printed struct {
			AccessKeyID, SecretAccessKey, SessionToken string
			Expiration                                 time.Time
		}
		err = json.Unmarshal(out, &printed)
		return credentials.Value{
			AccessKeyID:     printed.AccessKeyID,
			SecretAccessKey: printed.SecretAccessKey,
			SessionToken:    printed.SessionToken,
			Expiration:      printed.Expiration,
			SignerType:      credentials.SignatureV4,
		}, err
	}
}
