package remote

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/coordd/coordd/internal/base/spelling"
	"github.com/coordd/coordd/internal/base/userfile"
)

// maxRoles is the length of the longest chain of roles.
const maxRoles = 8

// awsRole matches the name of a role in an account of AWS.
var awsRole = regexp.MustCompile(`^arn:aws[a-z-]*:iam::\d{12}:`)

// stsFor returns the URL of the server that issues the keys of a role, and the region for its signatures.
func (s settings) stsFor(role string) (endpoint, region string) {
	region = cmp.Or(os.Getenv("AWS_REGION"), s.Region, s.profileRegion)
	switch {
	case s.sts != "":
		endpoint = s.sts
	case !awsRole.MatchString(role) && !s3utils.IsAmazonEndpoint(*s.server):
		endpoint = s.server.String()
	case region == "":
		endpoint = credentials.DefaultSTSRoleEndpoint
	case strings.HasPrefix(region, "cn-"):
		endpoint = "https://sts." + region + ".amazonaws.com.cn"
	default:
		endpoint = "https://sts." + region + ".amazonaws.com"
	}
	return endpoint, cmp.Or(region, "us-east-1")
}

// webIdentity exchanges a token for keys. The environment overrides the profile, which may be nil.
func (s settings) webIdentity(p section) source {
	return func(c *credentials.CredContext) (credentials.Value, error) {
		var iam credentials.IAM
		id := &iam.EKSIdentity
		id.TokenFile = cmp.Or(os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE"), s.workDir.Abs(spelling.Home(p["web_identity_token_file"])))
		id.RoleARN = cmp.Or(os.Getenv("AWS_ROLE_ARN"), p["role_arn"])
		id.RoleSessionName = p["role_session_name"]
		iam.Endpoint, _ = s.stsFor(id.RoleARN)
		token, err := userfile.Read(id.TokenFile) // without a file, the library would ask the metadata service
		if err != nil {
			return credentials.Value{}, fmt.Errorf("cannot read the web identity token: %w", err)
		}
		keys, err := iam.RetrieveWithCredContext(c)
		return keys, stsError(iam.Endpoint, err, string(token))
	}
}

// assumeRole exchanges the keys of a source for those of the profile's role.
func (s settings) assumeRole(p section, from source) source {
	return func(c *credentials.CredContext) (credentials.Value, error) {
		own, err := from(c)
		if err != nil {
			return own, err
		}
		endpoint, region := s.stsFor(p["role_arn"])
		seconds, _ := strconv.Atoi(p["duration_seconds"]) // 0 = the server's default
		sts := credentials.STSAssumeRole{
			STSEndpoint: endpoint,
			Options: credentials.STSAssumeRoleOptions{
				AccessKey:       own.AccessKeyID,
				SecretKey:       own.SecretAccessKey,
				SessionToken:    own.SessionToken,
				Location:        region,
				RoleARN:         p["role_arn"],
				RoleSessionName: cmp.Or(p["role_session_name"], "coordd"),
				ExternalID:      p["external_id"],
				DurationSeconds: seconds,
			},
		}
		keys, err := sts.RetrieveWithCredContext(c)
		return keys, stsError(endpoint, err, secretsOf(own)...)
	}
}

func stsError(endpoint string, err error, secrets ...string) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s issues no keys for the role (%s): check the role, or name its server in AWS_ENDPOINT_URL_STS",
		endpoint, excerpt(err.Error(), maxReason, secrets...))
}
