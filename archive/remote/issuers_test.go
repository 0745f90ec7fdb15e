package remote

import (
	"cmp"
	"crypto/sha1"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// issuer stands on loopback for each server that issues keys. The id of a key tells how it was obtained.
type issuer struct {
	url string

	mu       sync.Mutex
	requests int
}

// newIssuer starts an issuer, and names it in the variables of all these servers, so that no mistake reaches another.
func newIssuer(t *testing.T) *issuer {
	isolate(t)
	i := new(issuer)
	server := httptest.NewServer(i)
	t.Cleanup(server.Close)
	i.url = server.URL
	for _, name := range []string{"STS", "SSO", "SSO_OIDC", "SIGNIN"} {
		t.Setenv("AWS_ENDPOINT_URL_"+name, i.url)
	}
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", i.url)
	return i
}

func (i *issuer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.requests++
	expiry := time.Now().Add(time.Hour).UTC()
	proof, _ := signer(r)
	proof = cmp.Or(proof, r.FormValue("WebIdentityToken"))
	switch role := r.FormValue("RoleArn"); {
	case role == "refused":
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, "<ErrorResponse><Error><Code>AccessDenied</Code><Message>no trust in %s</Message></Error></ErrorResponse>", proof)
	case role != "":
		fmt.Fprintf(w, `<%sResponse><%[1]sResult><Credentials><AccessKeyId>%s(%s%s)</AccessKeyId><SecretAccessKey>s</SecretAccessKey>
			<SessionToken>t</SessionToken><Expiration>%s</Expiration></Credentials></%[1]sResult></%[1]sResponse>`,
			r.FormValue("Action"), role, proof, r.FormValue("ExternalId"), expiry.Format(time.RFC3339))
	case r.URL.Path == "/federation/credentials":
		fmt.Fprintf(w, `{"roleCredentials": {"accessKeyId": "sso", "secretAccessKey": "s", "sessionToken": "t", "expiration": %d}}`,
			expiry.UnixMilli())
	case r.URL.Path == "/latest/api/token" || strings.HasSuffix(r.URL.Path, "/security-credentials/"):
		fmt.Fprint(w, "machine")
	default:
		fmt.Fprintf(w, `{"Code": "Success", "AccessKeyId": %q, "SecretAccessKey": "s", "Expiration": %q}`,
			filepath.Base(r.URL.Path), expiry.Format(time.RFC3339))
	}
}

// keys returns the keys for a bucket at the issuer.
func (i *issuer) keys(t *testing.T, iam bool) (*aws.Credentials, error) {
	before := i.count()
	store, err := Driver{}.Bucket(archive.Location{Bucket: "backups", Endpoint: i.url, IAM: iam})
	if i.count() != before {
		t.Error("opening the bucket has made a request")
	}
	if err != nil {
		return nil, err
	}
	keys := store.(*bucket).keys
	err = keys.refresh(t.Context())
	return keys.current.Load(), err
}

func (i *issuer) count() int {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.requests
}

func TestSourcesOfKeys(t *testing.T) {
	testenv.SkipLong(t)
	const (
		envKeys   = " AWS_ACCESS_KEY_ID=env AWS_SECRET_ACCESS_KEY=s"
		webToken  = " AWS_WEB_IDENTITY_TOKEN_FILE=token AWS_ROLE_ARN=web"
		container = " AWS_CONTAINER_CREDENTIALS_FULL_URI=ISSUER/container"
		named     = " AWS_PROFILE=default"
		session   = "sso_session=s\nsso_account_id=1\nsso_role_name=n\n[sso-session s]\nsso_region=here\nsso_start_url=ISSUER"
	)
	for name, c := range map[string]struct {
		iam                bool
		env, profile, want string
	}{
		"machine first":          {true, envKeys + named, ownKeys, "machine"},
		"container first":        {true, envKeys + container, ownKeys, "container"},
		"web identity first":     {true, envKeys + container + webToken, ownKeys, "web(jwt)"},
		"environment second":     {false, envKeys + named + container + webToken, ownKeys, "env"},
		"profile third":          {false, container + webToken, ownKeys, "own"},
		"bucket's server as STS": {true, webToken + " AWS_ENDPOINT_URL_STS=", "", "web(jwt)"},
		"token in a profile":     {false, "", "role_arn=r\nweb_identity_token_file=token", "r(jwt)"},
		"token before keys":      {false, "", "role_arn=r\nweb_identity_token_file=token\n" + ownKeys, "r(jwt)"},
		"only AWS_PROFILE":       {false, " AWS_DEFAULT_PROFILE=other", ownKeys, "own"},
		"its own source":         {false, "", "role_arn=r\nsource_profile=default\n" + ownKeys, "r(own)"},
		"chain": {
			false, "", "role_arn=r\nsource_profile=p\nexternal_id=+x\n[profile p]\nrole_arn=q\nsource_profile=k\n[profile k]\n" + ownKeys,
			"r(q(own)+x)",
		},
		"role of the environment": {false, envKeys + named, "role_arn=r\ncredential_source=Environment", "r(env)"},
		"role of the machine":     {true, named, "role_arn=r\ncredential_source=Ec2InstanceMetadata", "r(machine)"},
		"role of the container":   {true, named + container, "role_arn=r\ncredential_source=EcsContainer", "r(container)"},
		"single sign-on":          {false, container, "defaults_mode=auto\n" + session, "sso"},
		"role of a sign-on":       {false, "", "role_arn=r\nsource_profile=p\n[profile p]\n" + session, "r(sso)"},
	} {
		t.Run(name, func(t *testing.T) {
			i, home := newIssuer(t), t.TempDir()
			t.Chdir(home)
			t.Setenv("HOME", home)
			t.Setenv("USERPROFILE", home)
			must.OK(t, os.WriteFile("token", []byte("jwt"), 0o600))
			must.OK(t, os.MkdirAll(".aws/sso/cache", 0o700))
			must.OK(t, os.WriteFile(fmt.Sprintf(".aws/sso/cache/%x.json", sha1.Sum([]byte("s"))),
				[]byte(`{"accessToken": "a", "expiresAt": "2200-01-01T00:00:00Z"}`), 0o600))
			setenv(t, strings.ReplaceAll(c.env, "ISSUER", i.url))
			writeFile(t, "AWS_CONFIG_FILE", "[default]\n"+strings.ReplaceAll(c.profile, "ISSUER", i.url))
			keys := must.Get(i.keys(t, c.iam))(t)
			if lasting := c.want == "env" || c.want == "own"; keys.AccessKeyID != c.want || keys.CanExpire == lasting {
				t.Errorf("got %+v, want the key %s", keys, c.want)
			}
			if c.want == "sso" && i.count() != 1 {
				t.Errorf("got %d requests, want none to the metadata service", i.count())
			}
		})
	}
}

func TestNoMetadataWithoutIAM(t *testing.T) {
	for _, profile := range []string{
		"", "defaults_mode=auto", "role_arn=r", "role_arn=r\ncredential_source=Ec2InstanceMetadata", "role_arn=r\ncredential_source=EcsContainer",
	} {
		i := newIssuer(t)
		writeFile(t, "AWS_CONFIG_FILE", "[default]\n"+profile)
		for _, container := range []string{"", i.url + "/container"} {
			t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", container)
			_, err := i.keys(t, false)
			if wantError(t, err, "there are no credentials"); i.count() > 0 {
				t.Errorf("with %q, the metadata service has got a request", profile)
			}
		}
	}
}

func TestRefusedRoleShowsNoSecret(t *testing.T) {
	i := newIssuer(t)
	setenv(t, "AWS_PROFILE=p AWS_ROLE_ARN=refused AWS_ACCESS_KEY_ID="+keyID+" AWS_SECRET_ACCESS_KEY="+secretKey)
	writeFile(t, "AWS_WEB_IDENTITY_TOKEN_FILE", "hunter2")
	writeFile(t, "AWS_CONFIG_FILE", "[profile p]\nrole_arn=refused\ncredential_source=Environment")
	for _, iam := range []bool{false, true} {
		_, err := i.keys(t, iam)
		wantError(t, err, "no trust in ***")
	}
}

// This test only chooses servers, and makes no request.
func TestServerOfARole(t *testing.T) {
	const ofAWS, other = "arn:aws:iam::123456789012:role/r", "arn:minio:iam:::role/r"
	for _, c := range []struct{ host, role, explicit, want string }{
		{"store.test", ofAWS, "", ""},
		{"store.test", ofAWS, "http://sts.test", "http://sts.test"},
		{"store.test", other, "", "https://store.test"},
		{"s3.amazonaws.com", other, "", ""},
		{"minio-1.eu-west-1.elb.amazonaws.com", other, "", "https://minio-1.eu-west-1.elb.amazonaws.com"},
		{"ec2-192-0-2-1.compute-1.amazonaws.com:9000", other, "", "https://ec2-192-0-2-1.compute-1.amazonaws.com:9000"},
	} {
		s := settings{server: &url.URL{Scheme: "https", Host: c.host}, sts: c.explicit, profileRegion: "here"}
		if got := (issuers{settings: s}).stsFor(c.role); aws.ToString(got.BaseEndpoint) != c.want || got.Region != "here" {
			t.Errorf("%+v: got %q in %s", c, aws.ToString(got.BaseEndpoint), got.Region)
		}
	}
}
