package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/coordd/coordd/internal/spelling"
)

// Store keeps objects under names with slashes. Any goroutine may call its methods. They return when ctx ends.
type Store interface {
	// Put stores an object durably. size is -1 if it is unknown. If data returns an error, no object appears.
	Put(ctx context.Context, name string, data io.Reader, size int64) error
	// Get opens an object until ctx ends. The error wraps fs.ErrNotExist if it is missing.
	Get(ctx context.Context, name string) (io.ReadCloser, error)
	// List returns the objects and folders in a folder whose names are above after, in ascending order. folder is ""
	// or ends with a slash, and so do the names of folders. A missing folder is empty, but a missing store is an error.
	List(ctx context.Context, folder, after string) iter.Seq2[Object, error]
	// Delete deletes an object, which may be missing.
	Delete(ctx context.Context, name string) error
}

// Sending is an optional method of the data for [Store.Put]. A store that reads ahead calls it while it sends, so that
// a slow link does not count as a silent one.
type Sending interface{ Sent() }

// Object is an item of a listing.
type Object struct {
	Name string // with its folders
	Size int64
}

// Encrypt returns a writer that encrypts to w. The caller must close it.
type Encrypt func(w io.Writer) (io.WriteCloser, error)

// Decrypt reverses an [Encrypt].
type Decrypt func(r io.Reader) (io.Reader, error)

// Driver has what needs large libraries. Package remote implements it.
type Driver interface {
	// Bucket returns the store in a bucket. It makes no request.
	Bucket(l Location) (Store, error)
	// Encrypter encrypts for the given recipients of age.
	Encrypter(recipients []string) (Encrypt, error)
	// Decrypter decrypts with the identities of age in a file.
	Decrypter(identityFile string) (Decrypt, error)
}

// Location is a directory or a place in a bucket.
type Location struct {
	Dir string // "" for a bucket

	Bucket   string
	Prefix   string // "" or with a slash at its end
	Endpoint string // URL of the server; "" = that of the environment, or AWS
	Region   string // "" = that of the environment, or of the bucket
	CA       string // file with the authorities of the server's certificate
	IAM      bool   // take the credentials from the cloud, by a web identity or the metadata service
}

// String returns the directory, or the URL without its parameters.
func (l Location) String() string {
	if l.Dir != "" {
		return l.Dir
	}
	return strings.TrimSuffix("s3://"+l.Bucket+"/"+l.Prefix, "/")
}

var (
	hasScheme  = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9+]+:`) // but no drive
	plainWord  = regexp.MustCompile(`^[a-z_-]{1,12}$`)         // and so no key
	bucketName = regexp.MustCompile(`^[A-Za-z0-9][\w.-]+$`)
)

// ParseLocation reads a path, or a URL with the scheme file or s3. The text may contain a secret by mistake, so no
// error repeats it.
func ParseLocation(text string) (Location, error) {
	const forms = "name a directory, or a bucket as s3://BUCKET/PREFIX?endpoint=https://HOST:PORT"
	if stray := spelling.Stray(text); stray != "" {
		return Location{}, fmt.Errorf("the value begins or ends with %+q: remove that", stray)
	}
	if text != "" && !hasScheme.MatchString(text) && !strings.Contains(text, "://") && !strings.HasPrefix(text, "s3//") {
		dir, err := filepath.Abs(text)
		return Location{Dir: dir}, err
	}
	u, err := url.Parse(text)
	switch {
	case err == nil && u.Scheme == "file" && (u.Host == "" || u.Host == "localhost") && u.Path != "" && u.User == nil && u.RawQuery == "":
		return Location{Dir: filepath.Clean(filepath.FromSlash(u.Path))}, nil
	case strings.Contains(text, "@"):
		return Location{}, errors.New("the URL must not contain credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY instead")
	case err != nil || u.Scheme != "s3" || !bucketName.MatchString(u.Host) || u.Fragment != "":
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
	const parameters = "the URL may have the parameters endpoint, region, ca and credentials=iam, each once, with a value, " +
		"and joined by &; set keys in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
	var credentials string
	fields := map[string]*string{"endpoint": &l.Endpoint, "region": &l.Region, "ca": &l.CA, "credentials": &credentials}
	values, err := url.ParseQuery(query)
	for name, list := range values {
		if fields[name] == nil || len(list) > 1 || list[0] == "" || strings.Contains(list[0], "?") {
			if err = errors.ErrUnsupported; fields[name] == nil && plainWord.MatchString(name) {
				return fmt.Errorf("the parameter %s is unknown: %s", name, parameters)
			}
			break
		}
		*fields[name] = list[0]
	}
	if l.IAM = credentials == "iam"; err != nil || credentials != "" && !l.IAM {
		return errors.New(parameters)
	}
	if l.Endpoint == "" {
		return nil
	}
	_, err = ParseEndpoint(l.Endpoint)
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
