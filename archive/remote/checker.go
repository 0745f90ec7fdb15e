package remote

import (
	"bufio"
	"bytes"
	"context"
	"encoding/xml"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/coordd/coordd/archive"
)

const (
	// maxAnswer limits an answer that is not an object. A page has 1,000 names of up to 3 KiB when encoded.
	maxAnswer = 8 << 20
	// completeTime is the time for which a server may silently join the parts of an upload. S3 can
	// need several minutes.
	completeTime = 15 * time.Minute
	// Up to socketBytes of an upload wait in buffers, where their progress is invisible. They get the
	// time for a link with slowRate bytes a second.
	socketBytes, slowRate = 4 << 20, 64 << 10
)

// checker is a transport that reports progress, and turns answers that are not from S3 into errors.
// The library would take the page of a proxy for an empty listing, a stored object or a missing one.
type checker struct{ next http.RoundTripper }

// RoundTrip implements [http.RoundTripper]. It repeats the later pages of a listing, because the
// library does not reveal their tokens.
func (c checker) RoundTrip(r *http.Request) (answer *http.Response, err error) {
	if !r.URL.Query().Has("continuation-token") {
		return c.exchange(r)
	}
	err = archive.Retry(archive.WithRetries(r.Context(), archive.BriefRetries, nil), func() error {
		if answer, err = c.exchange(r); err != nil && temporary(err) {
			return archive.Temporary(err)
		}
		return err
	})
	return answer, err
}

// exchange sends a request once. It reads the whole answer, unless that is an object.
func (c checker) exchange(r *http.Request) (*http.Response, error) {
	ctx, extra := r.Context(), extraTime(r)
	if r.Body != nil {
		r = r.Clone(ctx)
		r.Body = readCloser{progress{r.Body, ctx, extra}, r.Body}
	}
	answer, err := c.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	in := bufio.NewReader(answer.Body)
	if r.Method == http.MethodGet && r.URL.RawQuery == "" && answer.StatusCode < 300 {
		head, err := in.Peek(len(objectHead))
		if err != nil && err != io.EOF {
			_ = answer.Body.Close() // only read
			return nil, broken(err)
		}
		if isObject(answer, head) {
			answer.Body = readCloser{in, answer.Body}
			return answer, nil
		}
	}
	body, err := io.ReadAll(io.LimitReader(progress{in, ctx, extra}, maxAnswer))
	_ = answer.Body.Close() // only read
	if err != nil {
		return nil, broken(err)
	}
	if err := check(r, answer, body); err != nil {
		return nil, err
	}
	if r.Method == http.MethodDelete && answer.StatusCode == http.StatusOK {
		answer.StatusCode = http.StatusNoContent // the library accepts no other status
	}
	answer.Body = io.NopCloser(bytes.NewReader(body))
	return answer, nil
}

// extraTime returns the time beyond [archive.StallTimeout] for which a request may be silent.
func extraTime(r *http.Request) time.Duration {
	if r.Method == http.MethodPost && r.URL.Query().Has("uploadId") {
		return completeTime
	}
	return time.Duration(min(r.ContentLength, socketBytes)/slowRate) * time.Second
}

// objectHead is the beginning of each snapshot and log.
const objectHead = "coordd"

// hasRequestID reports whether an answer is evidently from S3. Not all servers set that header.
func hasRequestID(answer *http.Response) bool { return answer.Header.Get("X-Amz-Request-Id") != "" }

// isObject reports whether a successful answer that begins with head has an object, intact or not.
func isObject(answer *http.Response, head []byte) bool {
	if answer.StatusCode == http.StatusPartialContent || string(head) == objectHead {
		return true
	}
	kind := answer.Header.Get("Content-Type")
	binary := strings.HasSuffix(kind, "/octet-stream") || kind == "" && !bytes.Contains(head, []byte("<"))
	return answer.Header.Get("ETag") != "" && (binary || hasRequestID(answer) && !strings.Contains(kind, "html"))
}

// document has the fields by which check judges an answer in XML. Servers differ in the name of its root.
type document struct {
	XMLName               xml.Name
	Text                  string `xml:",chardata"`
	Code, Message         string
	Bucket                string
	UploadID              string `xml:"UploadId"`
	IsTruncated           string
	NextContinuationToken string
	NextKeyMarker         string
	NextVersionIDMarker   string `xml:"NextVersionIdMarker"`
}

// check returns nil if the library can be trusted with an answer that is not an object.
func check(r *http.Request, answer *http.Response, body []byte) error {
	var doc document
	if xml.Unmarshal(body, &doc) != nil {
		doc = document{}
	}
	root, query, empty := doc.XMLName.Local, r.URL.Query(), len(bytes.TrimSpace(body)) == 0
	isXML := root != "" && !strings.EqualFold(root, "html")
	var fits bool
	switch status := answer.StatusCode; {
	case root == "Error" && (status < 300 || busy(status)):
		// The library would replace an error whose own text contains "EOF".
		return explained{"the server reports an error", minio.ErrorResponse{
			StatusCode: status,
			Code:       doc.Code,
			Message:    doc.Message,
		}}
	case status >= 300: // the library does without the region if asking for it is forbidden
		fits = root == "Error" || empty && hasRequestID(answer) || status == http.StatusForbidden && query.Has("location")
	case r.Method == http.MethodPut:
		tagged := answer.Header.Get("ETag") != ""
		fits = empty && tagged || hasRequestID(answer) && (empty || tagged && isXML)
	case r.Method == http.MethodDelete:
		fits = status == http.StatusNoContent || status == http.StatusOK && empty && hasRequestID(answer)
	case r.Method == http.MethodPost:
		fits = doc.UploadID != "" || doc.Bucket != ""
	case query.Has("list-type"): // a page that leads to itself would never end
		listing := root == "ListBucketResult" || doc.IsTruncated != ""
		fits = listing && (doc.IsTruncated != "true" || doc.NextContinuationToken != query.Get("continuation-token"))
	case query.Has("versions"):
		moves := doc.NextKeyMarker != "" &&
			(doc.NextKeyMarker != query.Get("key-marker") || doc.NextVersionIDMarker != query.Get("version-id-marker"))
		fits = doc.IsTruncated == "false" || doc.IsTruncated == "true" && moves
	case len(query) > 0: // the library asks for the region, and keeps the text of any root
		fits = isXML && (strings.Contains(root, "Location") || strings.TrimSpace(doc.Text) == "")
	}
	if !fits {
		return foreignAnswer{answer.StatusCode, body}
	}
	return nil
}

// progress reports each read to the watchdog of a request.
type progress struct {
	io.Reader
	ctx   context.Context
	extra time.Duration
}

func (p progress) Read(b []byte) (int, error) {
	archive.Progress(p.ctx, p.extra)
	return p.Reader.Read(b)
}

type readCloser struct {
	io.Reader
	io.Closer
}
