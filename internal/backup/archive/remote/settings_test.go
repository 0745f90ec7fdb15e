package remote

import (
	"errors"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/backup/archive"
	"github.com/coordd/coordd/internal/test/must"
)

const ownKeys = "aws_access_key_id=own\naws_secret_access_key=s\n"

// writeFile writes the file that a variable names.
func writeFile(t *testing.T, variable, text string) {
	if os.Getenv(variable) == "" {
		t.Setenv(variable, filepath.Join(t.TempDir(), "file"))
	}
	must.OK(t, os.WriteFile(os.Getenv(variable), []byte(text), 0o600))
}

// signer returns the key and the region of a request's signature.
func signer(r *http.Request) (key, region string) {
	_, scope, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=")
	parts := strings.Split(scope+"//", "/")
	return parts[0], parts[2]
}

func TestEndpointsAndRegions(t *testing.T) {
	const profile = "[default]\nregion = mine\nendpoint_url = http://profile.test\n"
	for _, c := range []struct{ query, env, config, want string }{
		{"", "", "", "backups.s3.dualstack.eu-north-1.amazonaws.com/ eu-north-1"},
		{"", "AWS_USE_DUALSTACK_ENDPOINT=false", "", "backups.s3.eu-north-1.amazonaws.com/ eu-north-1"},
		{"endpoint=https://s3.eu-west-1.amazonaws.com", "", profile, "backups.s3.eu-west-1.amazonaws.com/ eu-west-1"},
		{"", "AWS_ENDPOINT_URL=https://s3.dualstack.eu-west-1.amazonaws.com", "", "backups.s3.dualstack.eu-west-1.amazonaws.com/ eu-west-1"},
		{"endpoint=https://s3.eu-west-1.amazonaws.com&addressing=path", "", "", "s3.eu-west-1.amazonaws.com/backups/ eu-west-1"},
		{"endpoint=http://store.test&addressing=virtual&region=r", "AWS_REGION=e", "broken", "backups.store.test/ r"},
		{"", "", profile, "profile.test/backups/ mine"},
		{"", "AWS_PROFILE= AWS_ACCESS_KEY_ID=", profile + ownKeys, "profile.test/backups/ mine"},
		{"", "AWS_PROFILE=", profile + ownKeys, "backups.s3.dualstack.eu-north-1.amazonaws.com/ eu-north-1"},
		{"region=eu-west-1", "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=true", profile, "backups.s3.dualstack.eu-west-1.amazonaws.com/ eu-west-1"},
		{"region=eu-west-1", "", profile + "ignore_configured_endpoint_urls = true", "backups.s3.dualstack.eu-west-1.amazonaws.com/ eu-west-1"},
		{"endpoint=http://store.test", "", "[default]\ns3 =\n  addressing_style = virtual", "store.test/backups/ eu-north-1"},
		{"", "AWS_REGION=e AWS_ENDPOINT_URL=http://env.test", profile, "env.test/backups/ e"},
		{"", "", profile + "s3 =\n  addressing_style = virtual\nregion = last", "backups.profile.test/ last"},
		{"", "AWS_PROFILE=p", profile + "[profile p]\nservices = x\n[services x]\ns3 =\n endpoint_url = http://x.test", "x.test/backups/ eu-north-1"},
	} {
		scenario(t, c.want, func(t *testing.T, s *server) {
			setenv(t, "AWS_PROFILE=default "+c.env)
			writeFile(t, "AWS_CONFIG_FILE", c.config)
			must.OK(t, list(t.Context(), s.open("s3://backups/c?"+c.query)))
			if _, region := signer(s.last()); s.last().URL.Host+s.last().URL.Path+" "+region != c.want {
				t.Errorf("got %s in %s", s.last().URL, region)
			}
		})
	}
	scenario(t, "the server corrects the profile", func(t *testing.T, s *server) {
		t.Setenv("AWS_PROFILE", "default")
		writeFile(t, "AWS_CONFIG_FILE", profile)
		s.fault = func(r *http.Request) *http.Response {
			if !strings.HasPrefix(r.URL.Host, "backups.") {
				return refusal(403, "PathStyleDomainForbidden", "")
			} else if _, region := signer(r); region == "mine" {
				return refusal(301, "PermanentRedirect", "")
			}
			return nil
		}
		a := s.open("s3://backups/c")
		must.OK(t, writeSnapshot(t.Context(), a, 9))
		s.requests = nil
		must.OK(t, list(t.Context(), a))
		s.wantMethods("GET GET") // the listing, and the question for the versioning
	})
}

func TestAnswersAboutTheRegion(t *testing.T) {
	for first, want := range map[string]string{
		"<CreateBucketConfiguration><LocationConstraint/></CreateBucketConfiguration>": "us-east-1",
		"<html><body>Back soon</body></html>":                                          "eu-north-1",
		"<h1>Maintenance</h1>":                                                         "eu-north-1",
	} {
		scenario(t, want, func(t *testing.T, s *server) {
			s.fault = func(*http.Request) *http.Response {
				s.fault = nil
				return reply(200, first)
			}
			must.OK(t, list(t.Context(), s.open("s3://backups/c?endpoint=http://store.test")))
			if _, region := signer(s.last()); region != want {
				t.Errorf("got %q after %s", region, first)
			}
		})
	}
}

func TestWrongParameters(t *testing.T) {
	for query, want := range map[string]string{"addressing=hunter2": "virtual or path", "sse=hunter2": "AES256", "kms-key=hunter2": "needs sse"} {
		_, err := archive.ParseLocation("s3://backups?" + query)
		wantError(t, err, want)
	}
}

func TestSpellingsOfKeys(t *testing.T) {
	const head = "[default]\naws_access_key_id = id\naws_secret_access_key = "
	for text, want := range map[string]string{
		head + "a#b;c=d:e\\":    "a#b;c=d:e\\",
		head + "#a":             "#a",
		head + "a # a comment":  "a",
		head + `"a #b" ; other`: "a #b",
		head + "'a'":            "a",
		"\ufeff; x\r\n[ default ] # y\r\n\tAWS_ACCESS_KEY_ID:id\r\tAWS_Secret_Access_Key=b \r\n[other]\naws_secret_access_key=c": "b",
	} {
		scenario(t, want, func(t *testing.T, s *server) {
			t.Setenv("AWS_ACCESS_KEY_ID", "")
			writeFile(t, "AWS_SHARED_CREDENTIALS_FILE", text)
			if got, err := s.open(plainURL).Store.(*bucket).keys.Retrieve(); err != nil || got.AccessKeyID != "id" || got.SecretAccessKey != want {
				t.Errorf("got %+v, %v", got, err)
			}
		})
	}
}

func TestUnusableProfiles(t *testing.T) {
	for config, want := range map[string]string{
		"":                   "keys.ini (missing)",
		"[default]\nhunter2": "line 2 of",
		"[default]\naws_secret_access_key=hunter2":                     "lacks aws_access_key_id",
		"[default]\nrole_arn=r\nsource_profile=default":                "cycle",
		"[default]\nrole_arn=r\nsource_profile=gone":                   "the profile gone is not in",
		"[default]\nrole_arn=r\ncredential_source=Ec2InstanceMetadata": "needs these variables or credentials=iam",
	} {
		scenario(t, want, func(t *testing.T, s *server) {
			t.Setenv("AWS_ACCESS_KEY_ID", "")
			writeFile(t, "AWS_CONFIG_FILE", config)
			_, err := s.tryOpen(plainURL)
			wantError(t, err, want)
			s.wantMethods("")
		})
	}
}

// Release 0.4 has started with these profiles, and has used these keys.
func TestUnusableSettingsBesideKeys(t *testing.T) {
	for _, c := range []struct{ envKey, config, want string }{
		{"", ownKeys + "ca_bundle=/no/such/file", "own"},
		{"", ownKeys + "role_arn=r\nsource_profile=gone", "own"},
		{"", ownKeys + "role_arn=r\ncredential_source=Ec2InstanceMetadata", "own"},
		{keyID, "role_arn=r\ncredential_source=Ec2InstanceMetadata", keyID},
		{keyID, "role_arn=r\ncredential_source=Environment\nmfa_serial=m", keyID},
		{keyID, "credential_source=Environment", keyID},
	} {
		scenario(t, c.want, func(t *testing.T, s *server) {
			setenv(t, "AWS_PROFILE=p AWS_ACCESS_KEY_ID="+c.envKey)
			writeFile(t, "AWS_CONFIG_FILE", "[profile p]\n"+c.config)
			_, err := Driver{}.Bucket(archive.Location{Bucket: "backups", Endpoint: "https://127.0.0.1"}) // makes no request
			must.OK(t, err)
			must.OK(t, list(t.Context(), s.open(plainURL)))
			if key, _ := signer(s.last()); key != c.want {
				t.Errorf("%q: signed by %s", c.config, key)
			}
		})
	}
}

func TestOwnServerInAWSIssuesKeys(t *testing.T) {
	for _, host := range []string{"minio-1.eu-west-1.elb.amazonaws.com", "ec2-192-0-2-1.compute-1.amazonaws.com:9000"} {
		s := settings{server: &url.URL{Scheme: "https", Host: host}}
		if got, _ := s.stsFor("arn:minio:iam:::role/r"); got != "https://"+host {
			t.Errorf("the token for %s goes to %s", host, got)
		}
	}
}

func TestKeysChange(t *testing.T) {
	scenario(t, "file", func(t *testing.T, s *server) {
		t.Setenv("AWS_ACCESS_KEY_ID", "")
		const text = "[default]\naws_secret_access_key=s\naws_access_key_id="
		writeFile(t, "AWS_SHARED_CREDENTIALS_FILE", text+"old")
		a := s.open(plainURL)
		must.OK(t, list(t.Context(), a))
		writeFile(t, "AWS_SHARED_CREDENTIALS_FILE", text+"new")
		pass(t.Context(), 2*time.Second)
		must.OK(t, list(t.Context(), a))
		if key, _ := signer(s.last()); key != "new" {
			t.Errorf("signed by %s", key)
		}
	})
}

func TestRoles(t *testing.T) {
	const ofAWS = "arn:aws:iam::123456789012:role/r"
	for name, c := range map[string]struct{ query, env, config, want string }{
		"web identity":        {"&credentials=iam", "AWS_ROLE_ARN=arn:minio:iam:::role/r", "", "store.test hunter2"},
		"web identity at AWS": {"&credentials=iam", "AWS_ROLE_ARN=" + ofAWS, "", "sts.here.amazonaws.com hunter2"},
		"explicit server":     {"&credentials=iam", "AWS_ENDPOINT_URL_STS=http://sts.test AWS_ROLE_ARN=" + ofAWS, "", "sts.test hunter2"},
		"token in a profile":  {"", "AWS_ACCESS_KEY_ID= AWS_WEB_IDENTITY_TOKEN_FILE=", "[default]\nrole_arn=r\nweb_identity_token_file=$AWS_WEB_IDENTITY_TOKEN_FILE", "store.test hunter2"},
		"source profile":      {"", "AWS_ACCESS_KEY_ID=", "[default]\nrole_arn=r\nsource_profile=p\n[profile p]\n" + ownKeys, "store.test own"},
		"its own source":      {"", "AWS_ACCESS_KEY_ID=", "[default]\nrole_arn=r\nsource_profile=default\n" + ownKeys, "store.test own"},
		"environment":         {"", "AWS_PROFILE=p", "[profile p]\nrole_arn=r\ncredential_source=Environment", "store.test " + keyID},
	} {
		scenario(t, name, func(t *testing.T, s *server) {
			writeFile(t, "AWS_WEB_IDENTITY_TOKEN_FILE", "hunter2")
			writeFile(t, "AWS_CONFIG_FILE", os.ExpandEnv(c.config))
			setenv(t, c.env)
			a, ctx := s.open(plainURL+c.query), t.Context()
			s.wantMethods("")
			must.OK(t, errors.Join(list(ctx, a), list(ctx, a)))
			pass(ctx, 55*time.Minute)
			must.OK(t, list(ctx, a))
			s.wantMethods("POST GET GET GET POST GET GET") // two of them ask for the versioning
			proof, _ := signer(s.requests[0])
			proof += s.requests[0].FormValue("WebIdentityToken")
			if key, _ := signer(s.last()); key != "of-role" || s.requests[0].URL.Host+" "+proof != c.want {
				t.Errorf("got the key %s from %s for %s", key, s.requests[0].URL, proof)
			}
			s.fault = func(*http.Request) *http.Response { return refusal(403, "AccessDenied", "no trust in "+proof) }
			pass(ctx, time.Hour)
			wantError(t, list(ctx, a), "no trust in")
		})
	}
}

func TestKeysStayInTheirDirectory(t *testing.T) {
	scenario(t, "relative file", func(t *testing.T, s *server) {
		setenv(t, "AWS_ACCESS_KEY_ID= AWS_SHARED_CREDENTIALS_FILE=keys")
		t.Chdir(t.TempDir())
		writeFile(t, "AWS_SHARED_CREDENTIALS_FILE", "[default]\n"+ownKeys)
		a := s.open("s3://backups/c?endpoint=http://store.test")
		t.Chdir(t.TempDir())
		must.OK(t, list(t.Context(), a))
		if key, _ := signer(s.last()); key != "own" {
			t.Errorf("the request has the key %q", key)
		}
	})
}
