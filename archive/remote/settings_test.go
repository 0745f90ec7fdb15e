package remote

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/archive"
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
		{"", "", profile + "s3 = # local\r\n  endpoint_url = http://nested.test\r\n  addressing_style = virtual # too", "backups.nested.test/ mine"},
		{"", "AWS_PROFILE=p", "[profile p]\nendpoint_url=http://p.test\ns3=\n\taddressing_style=virtual\n[profile q]", "backups.p.test/ eu-north-1"},
		{"", "", profile + " s3 =\n  a = b\n [profile q]\n endpoint_url = http://q.test", "profile.test/backups/ mine"},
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
		head + "a#b;c=d:e\\":   "a#b;c=d:e\\",
		head + `"#a"`:          "#a",
		head + "a # a comment": "a",
		head + `"a#b" ; other`: "a#b",
		head + "'a'":           "a",
		"; x\r\n[ default ] # y\r\n\tAWS_ACCESS_KEY_ID:id\r\n\tAWS_Secret_Access_Key=b \r\n[other]\naws_secret_access_key=c": "b",
	} {
		scenario(t, want, func(t *testing.T, s *server) {
			t.Setenv("AWS_ACCESS_KEY_ID", "")
			writeFile(t, "AWS_SHARED_CREDENTIALS_FILE", text)
			keys := s.open(plainURL).Store.(*bucket).keys
			must.OK(t, keys.refresh(t.Context()))
			if got := keys.current.Load(); got.AccessKeyID != "id" || got.SecretAccessKey != want {
				t.Errorf("got %+v", got)
			}
		})
	}
}

func TestUnusableProfiles(t *testing.T) {
	for config, want := range map[string]string{
		"":                   "keys.ini or ",
		"[default]\nhunter2": "lacks aws_access_key_id",
		"[default]\naws_secret_access_key=hunter2":                                "partial credentials found for profile default",
		"\ufeff[default]\n" + ownKeys:                                             "config.ini begins with a byte order mark",
		"\xff\xfe[\x00":                                                           "config.ini begins with a byte order mark",
		"[default]\nrole_arn=r":                                                   "needs a source_profile",
		"[default]\nrole_arn=r\nsource_profile=default":                           "assume role r, of profile default",
		"[default]\nrole_arn=r\nsource_profile=gone":                              "failed to get shared config profile, gone",
		"[default]\nrole_arn=r\nmfa_serial=m\nsource_profile=default\n" + ownKeys: "has mfa_serial",
		"[default]\nrole_arn=r\ncredential_source=Ec2InstanceMetadata":            "needs these variables or credentials=iam",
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

func TestUnusableSettingsBesideKeys(t *testing.T) {
	for _, c := range []struct{ envKey, config, want string }{
		{"", ownKeys + "ca_bundle=/no/such/file", "own"},
		{"", ownKeys + "role_arn=r", "own"},
		{"", ownKeys + "role_arn=r\ncredential_source=Ec2InstanceMetadata", "own"},
		{keyID, "role_arn=r\ncredential_source=Ec2InstanceMetadata", keyID},
		{keyID, "role_arn=r\ncredential_source=Environment\nmfa_serial=m", keyID},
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

func TestUnreadableFileIsNamed(t *testing.T) {
	scenario(t, "directory", func(t *testing.T, s *server) {
		t.Setenv("AWS_SHARED_CREDENTIALS_FILE", t.TempDir())
		s.open(plainURL) // the keys of the environment need no file
		t.Setenv("AWS_ACCESS_KEY_ID", "")
		_, err := s.tryOpen(plainURL)
		wantError(t, err, "read "+os.Getenv("AWS_SHARED_CREDENTIALS_FILE"))
	})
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
