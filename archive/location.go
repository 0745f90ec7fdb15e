package archive

import (
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"github.com/coordd/coordd/pkg/lazy"
	"github.com/coordd/coordd/pkg/spelling"
)

// Location is a directory or a place in a bucket.
type Location struct {
	Dir string // "" for a bucket

	Bucket   string
	Prefix   string // "" or with a slash at its end
	Endpoint string // URL of the server; "" = that of the environment, or AWS
	Region   string // "" = that of the environment, or of the bucket
	CA       string // file with the authorities of the server's certificate
	IAM      bool   // take the credentials from the cloud, by a web identity or the metadata service

	Addressing string // "virtual" for the bucket in the host name, or "path"; "" = as the server needs
	SSE        string // kind of server-side encryption; "" = the bucket's default
	KMSKey     string // key for server-side encryption; "" = the default
}

// String returns the directory, or the URL without its parameters.
func (l Location) String() string {
	if l.Dir != "" {
		return l.Dir
	}
	return strings.TrimSuffix("s3://"+l.Bucket+"/"+l.Prefix, "/")
}

var (
	hasScheme  = lazy.Regexp(`^[A-Za-z][A-Za-z0-9+]+:`) // but no drive
	plainWord  = lazy.Regexp(`^[a-z_-]{1,12}$`)         // and so no key
	bucketName = lazy.Regexp(`^[A-Za-z0-9][\w.-]+$`)
)

// IsPath reports whether [ParseLocation] takes a text as a path, and not as a URL.
func IsPath(text string) bool {
	return text != "" && !hasScheme().MatchString(text) && !strings.Contains(text, "://") && !strings.HasPrefix(text, "s3//")
}

// ParseLocation reads a path, or a URL with the scheme file or s3. The text may contain a secret by mistake, so no
// error repeats it.
func ParseLocation(text string) (Location, error) {
	const forms = "name a directory, or a bucket as s3://BUCKET/PREFIX?endpoint=https://HOST:PORT"
	if stray := spelling.Stray(text); stray != "" {
		return Location{}, fmt.Errorf("the value begins or ends with %+q: remove that", stray)
	}
	if IsPath(text) {
		dir, err := filepath.Abs(text)
		return Location{Dir: dir}, err
	}
	u, err := url.Parse(text)
	switch {
	case err == nil && u.Scheme == "file" && (u.Host == "" || u.Host == "localhost") && u.Path != "" && u.User == nil && u.RawQuery == "":
		return Location{Dir: filepath.Clean(filepath.FromSlash(u.Path))}, nil
	case strings.Contains(text, "@"):
		return Location{}, errors.New("the URL must not contain credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY instead")
	case err != nil || u.Scheme != "s3" || !bucketName().MatchString(u.Host) || u.Fragment != "":
		return Location{}, errors.New("the URL has an unknown form: " + forms)
	}
	l := Location{Bucket: u.Host}
	for part := range strings.SplitSeq(u.Path, "/") {
		if part == "." || part == ".." {
			return Location{}, errors.New("the prefix must not have . or .. as a part")
		} else if part != "" {
			l.Prefix += part + "/"
		}
	}
	return l, l.setParameters(u.RawQuery)
}

func (l *Location) setParameters(query string) error {
	const parameters = "the URL may have the parameters endpoint, region, ca, addressing, sse, kms-key and credentials=iam, " +
		"each once, with a value, and joined by &; set keys in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
	var credentials string
	fields := map[string]*string{
		"endpoint":    &l.Endpoint,
		"region":      &l.Region,
		"ca":          &l.CA,
		"credentials": &credentials,
		"addressing":  &l.Addressing,
		"sse":         &l.SSE,
		"kms-key":     &l.KMSKey,
	}
	values, err := url.ParseQuery(query)
	for name, list := range values {
		if fields[name] == nil || len(list) > 1 || list[0] == "" || strings.Contains(list[0], "?") {
			if err = errors.ErrUnsupported; fields[name] == nil && plainWord().MatchString(name) {
				return fmt.Errorf("the parameter %s is unknown: %s", name, parameters)
			}
			break
		}
		*fields[name] = list[0]
	}
	if l.IAM = credentials == "iam"; err != nil || credentials != "" && !l.IAM {
		return errors.New(parameters)
	}
	switch {
	case !slices.Contains([]string{"", "virtual", "path"}, l.Addressing):
		return errors.New("the parameter addressing must be virtual or path")
	case !slices.Contains([]string{"", "AES256", "aws:kms", "aws:kms:dsse"}, l.SSE):
		return errors.New("the parameter sse must be AES256, aws:kms or aws:kms:dsse")
	case l.KMSKey != "" && !strings.HasPrefix(l.SSE, "aws:kms"):
		return errors.New("the parameter kms-key needs sse=aws:kms")
	case l.Endpoint != "":
		_, err = ParseEndpoint(l.Endpoint)
	}
	return err
}

// ParseEndpoint reads the URL of a server for buckets.
func ParseEndpoint(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || len(u.Path) > 1 || u.RawQuery != "" {
		return nil, errors.New("the endpoint must have the form https://HOST:PORT or http://HOST:PORT, without the bucket")
	}
	return u, nil
}
