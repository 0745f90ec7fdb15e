package remote

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/coordd/coordd/internal/backup/archive"
)

const (
	// keysTimeout limits a request for keys. It ends before the watchdog, so that its error is reported.
	keysTimeout = archive.StallTimeout * 2 / 3
	// rereadTime is the time after which keys without an expiry are read again, in case of a rotation.
	rereadTime = time.Second
)

// source returns keys. It may make requests.
type source func(*credentials.CredContext) (credentials.Value, error)

// keyring implements [credentials.Provider]. The library calls one of those methods at a time.
type keyring struct {
	credentials.Expiry
	settings settings
	client   *http.Client
	current  atomic.Pointer[credentials.Value]
}

// newKeyring returns an error if the settings name no source of keys. It makes no request.
func newKeyring(s settings, transport http.RoundTripper) (*keyring, error) {
	k := &keyring{
		settings: s,
		client:   &http.Client{Transport: transport, Timeout: keysTimeout},
	}
	k.current.Store(new(credentials.Value))
	if _, err := s.source(); err != nil {
		return nil, fmt.Errorf("there are no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or "+
			"AWS_SHARED_CREDENTIALS_FILE, or add credentials=iam to the URL for those of the cloud (%w)", err)
	}
	return k, nil
}

// Retrieve implements [credentials.Provider].
func (k *keyring) Retrieve() (credentials.Value, error) {
	return k.RetrieveWithCredContext(new(credentials.CredContext))
}

// RetrieveWithCredContext implements [credentials.Provider].
func (k *keyring) RetrieveWithCredContext(c *credentials.CredContext) (keys credentials.Value, _ error) {
	get, err := k.settings.source()
	if err == nil {
		keys, err = get(&credentials.CredContext{Client: k.client, Context: c.Context})
	}
	if err == nil && !complete(keys) {
		err = errors.New("their source has returned no keys")
	}
	if err != nil { // not wrapped, or a missing file would look like a missing object
		return keys, fmt.Errorf("cannot get credentials: %v", err)
	}
	if k.current.Store(&keys); keys.Expiration.IsZero() {
		k.SetExpiration(time.Now().Add(rereadTime), 0)
	} else {
		k.SetExpiration(keys.Expiration, credentials.DefaultExpiryWindow)
	}
	return keys, nil
}

// secrets returns the texts that no error may repeat.
func (k *keyring) secrets() []string { return secretsOf(*k.current.Load()) }

// secretsOf includes the id of the key, which is the secret if the two were swapped.
func secretsOf(keys credentials.Value) []string {
	return []string{keys.SessionToken, keys.SecretAccessKey, keys.AccessKeyID}
}

func complete(keys credentials.Value) bool {
	return keys.AccessKeyID != "" && keys.SecretAccessKey != ""
}

func fixed(keys credentials.Value) source {
	return func(*credentials.CredContext) (credentials.Value, error) { return keys, nil }
}

// source chooses between the cloud, the environment and the profile.
func (s settings) source() (source, error) {
	files, err := readProfiles(s.workDir)
	if get := s.ambientSource(); get != nil {
		// The role of a named profile may build on these keys.
		p := files.profile(os.Getenv("AWS_PROFILE"))
		if from := p["credential_source"]; p.hasRole() && from != "" && strings.EqualFold(from, "Environment") != s.IAM {
			return s.assumeRole(p, get), nil
		}
		return get, nil
	}
	if err != nil {
		return nil, err
	}
	return s.profileSource(files, profileName(), maxRoles)
}

// ambientSource returns the keys of the cloud or the environment, or nil if there are none.
func (s settings) ambientSource() source {
	switch keys, _ := new(credentials.EnvAWS).RetrieveWithCredContext(nil); { // never fails
	case s.IAM && os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "":
		return s.webIdentity(nil)
	case s.IAM:
		return new(credentials.IAM).RetrieveWithCredContext
	case complete(keys):
		return fixed(keys)
	}
	return nil
}

// profileSource returns the keys of a profile. roles is the number of roles that may lead to them.
func (s settings) profileSource(files profiles, name string, roles int) (source, error) {
	p := files.profile(name)
	keys := credentials.Value{
		AccessKeyID:     p["aws_access_key_id"],
		SecretAccessKey: p["aws_secret_access_key"],
		SessionToken:    cmp.Or(p["aws_session_token"], p["aws_security_token"]),
		SignerType:      credentials.SignatureV4,
	}
	var own source
	if complete(keys) {
		own = fixed(keys)
	} else if p["credential_process"] != "" || p["sso_role_name"] != "" {
		own = (&credentials.FileAWSCredentials{Profile: name}).RetrieveWithCredContext
	}
	role := p.hasRole()
	switch parent := p["source_profile"]; {
	case p == nil:
		return nil, fmt.Errorf("the profile %s is not in %s", name, files.paths)
	case own != nil && (!role || roles < maxRoles): // a source of a role prefers its own keys
		return own, nil
	case p["web_identity_token_file"] != "":
		return s.webIdentity(p), nil
	case role && p["credential_source"] != "" && own == nil:
		return nil, fmt.Errorf("the credential_source of the profile %s needs these variables or credentials=iam", name)
	case role && parent != "" && roles == 0:
		return nil, fmt.Errorf("the source_profile of the profile %s forms a cycle", name)
	case role && parent != "":
		get, err := s.profileSource(files, parent, roles-1)
		if err != nil && own != nil { // a tool may have stored the keys of the role
			return own, nil
		}
		return s.assumeRole(p, get), err
	case own != nil:
		return own, nil
	case p["role_arn"] != "":
		return nil, fmt.Errorf("the role of the profile %s needs a source_profile, and must not have mfa_serial", name)
	}
	return nil, fmt.Errorf("the profile %s in %s lacks aws_access_key_id or aws_secret_access_key", name, files.paths)
}
