// Package remote keeps an archive in a bucket of S3, and encrypts it with age. It is apart from package archive, so
// that programs link these libraries only if they need them.
//
// Credentials come from the environment or from the shared file of AWS. The cloud's metadata service is asked only if
// the URL has credentials=iam. The package starts no goroutines, apart from those of HTTP connections.
package remote

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"net/http"
	"os"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"golang.org/x/crypto/x509roots/fallback/bundle"

	"github.com/coordd/coordd/internal/archive"
)

// Driver implements [archive.Driver].
type Driver struct{}

// Bucket implements [archive.Driver].
func (Driver) Bucket(l archive.Location) (archive.Store, error) {
	endpoint, err := archive.ParseEndpoint(
		cmp.Or(l.Endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), "https://s3.amazonaws.com"))
	if err != nil {
		return nil, err
	}
	secure := endpoint.Scheme == "https"
	transport := publicTransport()
	if ca := cmp.Or(l.CA, os.Getenv("AWS_CA_BUNDLE")); ca != "" && secure {
		if transport.TLSClientConfig.RootCAs, err = authorities(ca); err != nil {
			return nil, err
		}
	}
	keys, err := keysFor(l, publicTransport())
	if err != nil {
		return nil, err
	}
	client, err := minio.New(endpoint.Host, &minio.Options{
		Creds: keys, Secure: secure, Transport: transport, MaxRetries: 3,
		Region: cmp.Or(l.Region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
	})
	if err != nil {
		return nil, err
	}
	return &bucket{client, l.Bucket, l.Prefix}, nil
}

// publicTransport returns a transport that trusts the public authorities.
func publicTransport() *http.Transport {
	transport, _ := minio.DefaultTransport(true) // never fails
	if system, _ := x509.SystemCertPool(); system == nil || system.Equal(x509.NewCertPool()) {
		transport.TLSClientConfig.RootCAs = publicAuthorities()
	}
	return transport
}

// publicAuthorities returns Mozilla's list, for a system that has none, such as the image.
func publicAuthorities() *x509.CertPool {
	pool := x509.NewCertPool()
	for root := range bundle.Roots() {
		if cert, err := x509.ParseCertificate(root.Certificate); err == nil {
			pool.AddCertWithConstraint(cert, root.Constraint)
		}
	}
	return pool
}

func authorities(file string) (*x509.CertPool, error) {
	pem, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("cannot read the authorities of the server: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("%s has no certificate in PEM: name the file with the authority of the server", file)
	}
	return pool, nil
}

// keysFor returns the source of the credentials.
func keysFor(l archive.Location, transport http.RoundTripper) (*credentials.Credentials, error) {
	if l.IAM {
		return credentials.New(&credentials.IAM{Client: &http.Client{Transport: transport, Timeout: archive.Patience / 3}}), nil
	}
	keys := credentials.NewChainCredentials([]credentials.Provider{&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}})
	if v, err := keys.GetWithContext(nil); err != nil || v.AccessKeyID == "" || v.SecretAccessKey == "" {
		return nil, errors.New("there are no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or " +
			"AWS_SHARED_CREDENTIALS_FILE, or add credentials=iam to the URL for those of the cloud")
	}
	return keys, nil
}

// bucket implements [archive.Store].
type bucket struct {
	client       *minio.Client
	name, prefix string
}

// Get implements [archive.Store].
func (b *bucket) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	body, _, _, err := minio.Core{Client: b.client}.GetObject(ctx, b.name, b.prefix+name, minio.GetObjectOptions{})
	if err != nil {
		return nil, b.explain(err)
	}
	return transfer{body}, nil
}

// transfer keeps a broken connection from looking like an object without its end.
type transfer struct{ io.ReadCloser }

func (t transfer) Read(p []byte) (int, error) {
	n, err := t.ReadCloser.Read(p)
	if err == io.ErrUnexpectedEOF {
		err = errors.New("the connection to the server broke; try again")
	}
	return n, err
}

// List implements [archive.Store].
func (b *bucket) List(ctx context.Context, folder, after string) iter.Seq2[archive.Object, error] {
	return func(yield func(archive.Object, error) bool) {
		o := minio.ListObjectsOptions{Prefix: b.prefix + folder}
		if after != "" {
			o.StartAfter = b.prefix + after
		}
		for item := range b.client.ListObjectsIter(ctx, b.name, o) {
			if !yield(archive.Object{Name: strings.TrimPrefix(item.Key, b.prefix), Size: item.Size}, b.explain(item.Err)) {
				return
			}
		}
	}
}

// Delete implements [archive.Store].
func (b *bucket) Delete(ctx context.Context, name string) error {
	err := b.explain(b.client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{}))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// explain returns an error with the next step. It omits the text of the server where that may repeat a key.
func (b *bucket) explain(err error) error {
	var refusal minio.ErrorResponse
	var unknown x509.UnknownAuthorityError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &unknown):
		return fmt.Errorf("%w; add ca=FILE to the URL, with the authority of the server", err)
	case !errors.As(err, &refusal):
		return err
	}
	switch refusal.Code {
	case "NoSuchKey":
		return fmt.Errorf("%w in the bucket", fs.ErrNotExist)
	case "NoSuchBucket":
		return fmt.Errorf("the bucket %s does not exist at %s: create it, or correct the URL", b.name, b.client.EndpointURL().Host)
	case "InvalidAccessKeyId":
		return errors.New("the server does not know the access key: correct AWS_ACCESS_KEY_ID")
	case "SignatureDoesNotMatch":
		return errors.New("the server refuses the secret key: correct AWS_SECRET_ACCESS_KEY")
	case "ExpiredToken", "InvalidToken":
		return errors.New("the server refuses the session token: renew the credentials, and start again")
	case "AccessDenied":
		return fmt.Errorf("access to the bucket %s is denied: check its name, the keys, and their permissions to list, get, put and delete", b.name)
	}
	return fmt.Errorf("the server answers %s: %w", cmp.Or(refusal.Code, http.StatusText(refusal.StatusCode)), err)
}
