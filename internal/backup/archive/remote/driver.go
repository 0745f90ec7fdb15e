// Package remote keeps an archive in a bucket of S3, and encrypts it with age. It is apart from package archive, so
// that programs link these libraries only if they need them.
//
// Settings come from the URL, the environment and the shared files of AWS, in that order. The cloud's metadata service
// is asked only if the URL has credentials=iam. The package starts no goroutines, apart from those of the library and
// of HTTP connections.
//
// # Settings
//
// The keys of a role come from AWS_ENDPOINT_URL_STS, or from sts in the profile's services. Otherwise AWS issues them
// for a role like arn:aws:iam::123456789012:role/NAME, and the bucket's server for any other. The region of a profile
// counts unless the server refuses it. Its addressing_style applies to its own endpoint. Otherwise the bucket is in
// the host name for AWS, Google, Alibaba and servers that ask for that, and in the path for all others. In the shared
// files, a comment after a value needs a space before its # or semicolon.
//
// # Delete markers
//
// Each merge of logs leaves delete markers in a versioned bucket. Some servers, such as SeaweedFS 4.18, read one page
// of names, drop the markers, and call the short page the last one. Nothing in that answer shows that it is wrong. But
// a listing of versions includes the markers, so its pages are full. So in a versioned bucket, a listing ends only
// when the versions after its last name have ended, too. That costs one more request, or two for every few thousand
// markers on such a server.
//
// If the server does not say whether the bucket has versioning, or has never listed versions and refuses to, the
// ordinary listing stands alone. A member's verdict then finds what is hidden from that member, but a reader with other
// permissions has no such check. So the store warns if the bucket is known to have versions, from its configuration or
// from the version id of a downloaded object. Once a listing of versions has succeeded, a refusal is an error.
//
// # Faults
//
// Errors repeat the server's reason, without keys or tokens. A proxy's page is an error, even with status 200 or 404.
//
//   - If the server is busy or unreachable, members repeat a request for 5 s, and a part of a large upload for 20 s.
//     Restores and commands keep trying for 5 minutes, once the server has answered.
//   - A broken download or listing continues where it stopped. Progress renews the time for retries, and an empty
//     page of a listing counts as progress.
//   - The server may be silent for 30 s, for up to 64 s more during a large upload, and for 15 minutes while it joins
//     the parts.
//   - In a write-once bucket, a refused upload counts as done if an intact copy is there.
package remote

import (
	"cmp"
	"crypto/x509"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/coordd/coordd/internal/backup/archive"
	"github.com/coordd/coordd/internal/base/spelling"
	"github.com/coordd/coordd/internal/base/workdir"
)

// Driver implements [archive.Driver].
type Driver struct{}

// Bucket implements [archive.Driver].
func (Driver) Bucket(l archive.Location) (archive.Store, error) {
	s, err := resolve(l)
	if err != nil {
		return nil, err
	}
	forBucket, forKeys := newTransport(), newTransport()
	if s.CA != "" && s.server.Scheme == "https" {
		forBucket.TLSClientConfig.RootCAs = x509.NewCertPool()
		if err := addAuthorities(forBucket.TLSClientConfig.RootCAs, s.CA); err != nil {
			return nil, err
		}
	}
	if s.CA == "" {
		_ = addAuthorities(forBucket.TLSClientConfig.RootCAs, s.profileCA) // optional, since it may be for another server
	}
	_ = addAuthorities(forKeys.TLSClientConfig.RootCAs, cmp.Or(s.CA, s.profileCA)) // optional, since STS may be public
	return s.open(forBucket, forKeys)
}

// settings are a location whose empty fields have their values from the environment and the profile.
type settings struct {
	archive.Location
	workDir       workdir.Dir // where the relative paths of files with keys begin
	server        *url.URL
	dualStack     bool   // use those names of AWS that also have IPv6 addresses
	profileRegion string // a profile serves many buckets, so this region may be wrong
	profileCA     string // file with authorities that are trusted beside the public ones
	sts           string // URL of the server for roles; "" = it follows from the role
}

func resolve(l archive.Location) (s settings, err error) {
	dir := workdir.Current()
	files, _ := readProfiles(dir) // only keys from a profile need readable files
	p := files.profile(profileName())
	if os.Getenv("AWS_PROFILE") == "" && (settings{Location: l}).ambientSource() != nil {
		p = nil // the default profile may describe another server than the one for these keys
	}
	profileS3, profileSTS := files.endpoints(p)
	l.Endpoint = cmp.Or(l.Endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), profileS3)
	l.Region = cmp.Or(l.Region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"))
	l.CA = cmp.Or(l.CA, os.Getenv("AWS_CA_BUNDLE"))
	if l.Endpoint == profileS3 {
		l.Addressing = cmp.Or(l.Addressing, p["s3.addressing_style"])
	}
	s = settings{
		Location:      l,
		workDir:       dir,
		profileRegion: p["region"],
		profileCA:     spelling.Home(p["ca_bundle"]),
		dualStack:     strings.Contains(l.Endpoint, "dualstack."),
		sts:           cmp.Or(os.Getenv("AWS_ENDPOINT_URL_STS"), profileSTS),
	}
	if l.Endpoint == "" {
		s.dualStack = !strings.EqualFold(cmp.Or(os.Getenv("AWS_USE_DUALSTACK_ENDPOINT"), p["use_dualstack_endpoint"]), "false")
	}
	s.server, err = archive.ParseEndpoint(cmp.Or(l.Endpoint, "https://s3.amazonaws.com"))
	return s, err
}

// open returns the bucket, with the transports for its server and for the sources of keys.
func (s settings) open(forBucket, forKeys http.RoundTripper) (archive.Store, error) {
	keys, err := newKeyring(s, forKeys)
	if err != nil {
		return nil, err
	}
	b := &bucket{
		name:       s.Bucket,
		prefix:     s.Prefix,
		addressing: s.Addressing,
		encryption: encryption{s.SSE, s.KMSKey},
		keys:       keys,
	}
	options := minio.Options{
		Creds:              credentials.New(keys),
		Secure:             s.server.Scheme == "https",
		Transport:          checker{forBucket},
		MaxRetries:         1,
		BucketLookupViaURL: b.lookup,
	}
	region := cmp.Or(s.Region, s3utils.GetRegionFromURL(*s.server))
	if b.client, err = s.client(options, region); err != nil {
		return nil, err
	}
	if region == "" && s.profileRegion != "" {
		guess, err := s.client(options, s.profileRegion)
		if err != nil {
			return nil, err
		}
		b.guess.Store(guess)
	}
	return b, nil
}

// client returns a client that signs for a region. Without a region, it asks the bucket once.
func (s settings) client(options minio.Options, region string) (*minio.Client, error) {
	options.Region = region
	client, err := minio.New(s.server.Host, &options)
	if err == nil {
		client.SetS3EnableDualstack(s.dualStack)
	}
	return client, err
}
