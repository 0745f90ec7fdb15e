package gateway

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/internal/base/spelling"
	"github.com/coordd/coordd/internal/base/web"
)

// keysPrefix is the prefix of the paths of keys.
const keysPrefix = "/v1/kv/"

// listLimit is the maximum number of keys in a list, unless the request has a lower one.
const listLimit = 1000

// keyRequest is a request for a key, or for the keys with a prefix.
type keyRequest struct {
	*http.Request
	g     *Gateway
	w     http.ResponseWriter
	kv    services.KVClient
	key   []byte
	query url.Values
	on    map[string]bool // values of the switches
}

// parameters are the names of the query parameters, by method.
var parameters = map[string][]string{
	http.MethodGet:    {"prefix", "keys", "limit", "after", "revision", "at", "since", "times", "serializable", "watch"},
	http.MethodHead:   {"prefix", "keys", "limit", "after", "revision", "at", "times", "serializable"}, // net/http omits the body
	http.MethodPut:    {"lease", "ttl"},
	http.MethodDelete: {"prefix"},
}

// switches are the parameters that are true or false.
var switches = []string{"prefix", "keys", "times", "serializable", "watch"}

// keys serves the paths of keys.
func (g *Gateway) keys(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("X-Content-Type-Options", "nosniff") // values can be anything
	known, ok := parameters[r.Method]
	if !ok {
		w.Header().Set("Allow", "GET, HEAD, PUT, DELETE")
		failWith(w, http.StatusMethodNotAllowed, status.New(codes.Unimplemented, "use GET, PUT or DELETE"))
		return
	}
	ctx, end := context.WithCancel(r.Context())
	defer end()
	for _, header := range append([]string{"Authorization"}, passedHeaders...) {
		for _, value := range r.Header.Values(header) {
			ctx = metadata.AppendToOutgoingContext(ctx, header, value)
		}
	}
	memory, ctx := newMemory(ctx)
	defer memory.free()
	k := &keyRequest{
		Request: r.WithContext(ctx),
		g:       g,
		w:       w,
		kv:      services.NewKVClient(g.cfg.Conn),
	}
	body, err := k.serve(known)
	if err != nil {
		failKey(w, err)
		return
	}
	memory.write(w, body)
}

// serve reads the key and the parameters, and returns the response.
func (k *keyRequest) serve(known []string) ([]byte, error) {
	key := strings.TrimPrefix(k.URL.Path, keysPrefix)
	k.key = []byte(key)
	var err error
	if k.query, err = url.ParseQuery(k.URL.RawQuery); err != nil {
		return nil, badRequest("the parameters are not encoded correctly: %v", err)
	}
	for name := range k.query {
		if !slices.Contains(known, name) {
			return nil, badRequest("unknown parameter %q: %s has %s", name, k.Method, strings.Join(known, ", "))
		}
	}
	k.on = make(map[string]bool, len(switches))
	for _, name := range switches {
		if k.on[name], err = web.Switch(k.query, name); err != nil {
			return nil, badRequest("%v", err)
		}
	}
	if key == "" && !k.on["prefix"] {
		return nil, errs.ErrEmptyKey
	}
	switch {
	case k.Method == http.MethodPut:
		return k.put()
	case k.Method == http.MethodDelete:
		return k.delete()
	case k.on["watch"]:
		return nil, k.watch()
	case k.on["prefix"]:
		return k.list()
	}
	return k.get()
}

func badRequest(format string, args ...any) error {
	return status.Errorf(codes.InvalidArgument, format, args...)
}

// number returns the value of a parameter, or 0 if it is missing.
func (k *keyRequest) number(name string) (int64, error) {
	if !k.query.Has(name) {
		return 0, nil
	}
	n, err := strconv.ParseInt(k.query.Get(name), 10, 64)
	if err != nil || n < 0 {
		return 0, badRequest("parameter %s must be a number", name)
	}
	return n, nil
}

// tag returns the entity tag of a key, which is the revision of its last change.
func tag(revision int64) string { return `"` + strconv.FormatInt(revision, 10) + `"` }

// get returns the value of a key.
func (k *keyRequest) get() ([]byte, error) {
	revision, err := k.revision()
	if err != nil {
		return nil, err
	}
	resp, err := k.kv.Range(k.Context(), &rpcpb.RangeRequest{
		Key:          k.key,
		Revision:     revision,
		Serializable: k.on["serializable"],
	})
	if err != nil {
		return nil, err
	}
	if len(resp.GetKvs()) == 0 {
		return nil, errs.ErrKeyNotFound
	}
	kv := resp.GetKvs()[0]
	h := k.w.Header()
	h.Set("ETag", tag(kv.GetModRevision()))
	if k.query.Has("at") {
		h.Set("Coordd-Revision", strconv.FormatInt(revision, 10))
	}
	dated := []keyValue{{Revision: kv.GetModRevision()}}
	if err := k.addTimes(dated); err != nil {
		return nil, err
	}
	if t := dated[0].Time; !t.IsZero() { // Last-Modified would let browsers answer from their caches
		h.Set("Coordd-Time", t.Format(time.RFC3339Nano))
	}
	if slices.Contains(tags(k.Header, "If-None-Match"), tag(kv.GetModRevision())) {
		k.w.WriteHeader(http.StatusNotModified)
		return nil, nil
	}
	h.Set("Content-Type", valueType(kv.GetValue()))
	return kv.GetValue(), nil
}

// valueType returns the content type of a value.
func valueType(value []byte) string {
	switch {
	case !utf8.Valid(value):
		return "application/octet-stream"
	case len(value) > 0 && (value[0] == '{' || value[0] == '[') && json.Valid(value):
		return contentType
	}
	return "text/plain; charset=utf-8"
}

// keyValue is a key in JSON. Keys and values that are not valid UTF-8 are in the fields for base64.
type keyValue struct {
	Key         string  `json:"key,omitempty"`
	KeyBase64   []byte  `json:"key_base64,omitempty"`
	Value       *string `json:"value,omitempty"`
	ValueBase64 []byte  `json:"value_base64,omitempty"`
	Revision    int64   `json:"revision"`
	Created     int64   `json:"created,omitempty"`
	Version     int64   `json:"version,omitempty"`
	Lease       int64   `json:"lease,omitempty,string"`
	// Expired is set in the event of a deletion if the key's lease has expired.
	Expired bool `json:"expired,omitempty"`
	// With the parameter times, one of these may be set.
	Time   time.Time `json:"time,omitzero"`
	Before time.Time `json:"before,omitzero"`
}

// newKeyValue returns a key in JSON, with its value if there is one.
func newKeyValue(kv *kvpb.KeyValue, withValue bool) keyValue {
	v := keyValue{
		Revision: kv.GetModRevision(),
		Created:  kv.GetCreateRevision(),
		Version:  kv.GetVersion(),
		Lease:    kv.GetLease(),
	}
	if utf8.Valid(kv.GetKey()) {
		v.Key = string(kv.GetKey())
	} else {
		v.KeyBase64 = kv.GetKey()
	}
	if !withValue {
		return v
	}
	if utf8.Valid(kv.GetValue()) {
		v.Value = new(string(kv.GetValue()))
	} else {
		v.ValueBase64 = kv.GetValue()
	}
	return v
}

// keyList is a list of keys in JSON.
type keyList struct {
	Revision int64      `json:"revision"`
	Keys     []keyValue `json:"keys"`
	Next     string     `json:"next,omitempty"` // path of the rest of the list, as of the same revision
}

// list returns the keys with a prefix.
func (k *keyRequest) list() ([]byte, error) {
	revision, err := k.revision()
	if err != nil {
		return nil, err
	}
	limit, err := k.number("limit")
	if err != nil {
		return nil, err
	}
	if limit == 0 || limit > listLimit {
		limit = listLimit
	}
	r := &rpcpb.RangeRequest{
		Limit:        limit,
		Revision:     revision,
		Serializable: k.on["serializable"],
		KeysOnly:     k.on["keys"],
	}
	r.Key, r.RangeEnd = prefixRange(k.key)
	if after := k.query.Get("after"); after != "" {
		if !strings.HasPrefix(after, string(k.key)) { // a proxy may permit only some paths
			return nil, badRequest("parameter after must begin with the key in the path")
		}
		r.Key = append([]byte(after), 0)
	}
	resp, err := k.kv.Range(k.Context(), r)
	if err != nil {
		return nil, err
	}
	l := keyList{Revision: cmp.Or(revision, resp.GetHeader().GetRevision()), Keys: []keyValue{}}
	for _, kv := range resp.GetKvs() {
		l.Keys = append(l.Keys, newKeyValue(kv, !r.GetKeysOnly()))
	}
	if err := k.addTimes(l.Keys); err != nil {
		return nil, err
	}
	if n := len(resp.GetKvs()); n > 0 && resp.GetMore() {
		next := k.query
		next.Del("at")
		next.Set("after", string(resp.GetKvs()[n-1].GetKey()))
		next.Set("revision", strconv.FormatInt(l.Revision, 10))
		l.Next = k.URL.EscapedPath() + "?" + next.Encode()
	}
	return k.json(l)
}

// prefixRange returns the interval of the keys with a prefix.
func prefixRange(prefix []byte) (key, end []byte) {
	if len(prefix) == 0 {
		prefix = []byte{0}
		return prefix, prefix
	}
	return prefix, kvpb.PrefixEnd(prefix)
}

// json returns a response in JSON.
func (k *keyRequest) json(v any) ([]byte, error) {
	k.w.Header().Set("Content-Type", contentType)
	var b bytes.Buffer
	e := json.NewEncoder(&b) // with a line break at the end, for terminals
	e.SetEscapeHTML(false)
	err := e.Encode(v)
	return b.Bytes(), err
}

// written is the response to a change.
type written struct {
	Revision int64  `json:"revision"`
	Deleted  *int64 `json:"deleted,omitempty"` // number of deleted keys
}

// put writes the value of a key.
func (k *keyRequest) put() ([]byte, error) {
	if k.Header.Get("Content-Range") != "" { // a client that resumes an upload would store only its end
		return nil, badRequest("header Content-Range is not supported: send the whole value")
	}
	value, err := io.ReadAll(http.MaxBytesReader(k.w, k.Body, int64(k.g.cfg.MaxRequestBytes)))
	if err != nil {
		return nil, badBody(err)
	}
	if kind, _, _ := mime.ParseMediaType(k.Header.Get("Content-Type")); kind == contentType && !json.Valid(value) {
		return nil, badRequest("the value is not valid JSON: correct it, or send another content type")
	}
	put := &rpcpb.PutRequest{Key: k.key, Value: value}
	if put.Lease, err = k.number("lease"); err != nil {
		return nil, err
	}
	if k.query.Has("ttl") {
		if put.TtlSeconds, err = spelling.Seconds(k.query.Get("ttl")); err != nil {
			return nil, badRequest("parameter ttl: %v", err)
		} else if put.TtlSeconds == 0 { // the key would stay for ever
			return nil, errs.ErrPutTTLInvalid
		}
	}
	resp, err := k.change(&rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestPut{RequestPut: put}})
	if err != nil {
		return nil, err
	}
	k.w.Header().Set("ETag", tag(resp.GetHeader().GetRevision()))
	return k.json(written{Revision: resp.GetHeader().GetRevision()})
}

// delete deletes a key, or all keys with a prefix.
func (k *keyRequest) delete() ([]byte, error) {
	r := &rpcpb.DeleteRangeRequest{Key: k.key}
	if k.on["prefix"] {
		if len(k.key) == 0 {
			return nil, badRequest("the prefix is empty: to delete all keys, use /v3/kv/deleterange")
		}
		r.Key, r.RangeEnd = prefixRange(k.key)
	}
	resp, err := k.change(&rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestDeleteRange{RequestDeleteRange: r}})
	if err != nil {
		return nil, err
	}
	deleted := resp.GetResponses()[0].GetResponseDeleteRange().GetDeleted()
	return k.json(written{Revision: resp.GetHeader().GetRevision(), Deleted: &deleted})
}

// change carries out an operation if the conditions of the request are true.
func (k *keyRequest) change(op *rpcpb.RequestOp) (*rpcpb.TxnResponse, error) {
	conditions, err := k.conditions()
	if err != nil {
		return nil, err
	}
	resp, err := k.kv.Txn(k.Context(), &rpcpb.TxnRequest{Compare: conditions, Success: []*rpcpb.RequestOp{op}})
	if err == nil && !resp.GetSucceeded() {
		switch c := conditions[0]; {
		case c.GetResult() == rpcpb.Compare_GREATER:
			err = errMissing
		case c.GetModRevision() == 0:
			err = errExists
		default:
			err = errChanged
		}
	}
	return resp, err
}

// These are the errors of a change whose condition is not true.
var (
	errChanged = status.Error(codes.FailedPrecondition, "the key has another revision than the request expects: read it again")
	errExists  = status.Error(codes.FailedPrecondition, "the key exists already, and the request has If-None-Match: *")
	errMissing = status.Error(codes.FailedPrecondition, "the key does not exist, and the request has If-Match: *")
)

// tags returns the entity tags in a header.
func tags(h http.Header, name string) []string {
	var all []string
	for _, line := range h.Values(name) {
		for t := range strings.SplitSeq(line, ",") {
			all = append(all, strings.TrimSpace(t))
		}
	}
	return all
}

// conditions returns the comparisons for the headers If-Match and If-None-Match. "*" stands for any
// revision of an existing key.
func (k *keyRequest) conditions() ([]*rpcpb.Compare, error) {
	var all []*rpcpb.Compare
	for name, equal := range map[string]rpcpb.Compare_CompareResult{"If-Match": rpcpb.Compare_EQUAL, "If-None-Match": rpcpb.Compare_NOT_EQUAL} {
		for _, t := range tags(k.Header, name) {
			c := &rpcpb.Compare{Key: k.key, Target: rpcpb.Compare_MOD, Result: equal}
			revision, err := strconv.ParseInt(strings.Trim(strings.TrimPrefix(t, "W/"), `"`), 10, 64) // proxies that compress add W/
			switch {
			case t == "*" && equal == rpcpb.Compare_EQUAL:
				c.Result = rpcpb.Compare_GREATER
			case t == "*":
				c.Result = rpcpb.Compare_EQUAL
			case err != nil || revision <= 0:
				return nil, badRequest("header %s must be a revision or *", name)
			}
			c.TargetUnion = &rpcpb.Compare_ModRevision{ModRevision: max(revision, 0)}
			all = append(all, c)
		}
	}
	if len(all) > 1 {
		return nil, badRequest("send only one revision in If-Match or If-None-Match")
	}
	if len(all) > 0 && k.on["prefix"] {
		return nil, badRequest("If-Match and If-None-Match are for a single key, not for a prefix")
	}
	return all, nil
}

// needsToken is the next step after an error for a missing or incorrect token.
const needsToken = ": send a token in the header Authorization; /v3/auth/authenticate returns one for a password"

// keyStatus are the errors that need another HTTP status code than that of their gRPC code, or a next step.
var keyStatus = []struct {
	err  error
	code int
	next string
}{
	{errs.ErrKeyNotFound, http.StatusNotFound, ""},
	{errs.ErrUserEmpty, http.StatusUnauthorized, needsToken},
	{errs.ErrInvalidAuthToken, http.StatusUnauthorized, needsToken},
	{errs.ErrRequestTooLarge, http.StatusRequestEntityTooLarge, ""},
	{errChanged, http.StatusPreconditionFailed, ""},
	{errExists, http.StatusPreconditionFailed, ""},
	{errMissing, http.StatusPreconditionFailed, ""},
}

// failKey writes the error of a request for a key.
func failKey(w http.ResponseWriter, err error) {
	s := status.Convert(grpcerr.ToStatus(err))
	code := httpStatus(s)
	if reasonOf(s) == reasons[errs.ErrCompacted] {
		code = http.StatusGone
	}
	for _, x := range keyStatus {
		if errors.Is(grpcerr.FromStatus(err), x.err) {
			code, s = x.code, status.New(s.Code(), s.Message()+x.next)
		}
	}
	failWith(w, code, s)
	_, _ = w.Write([]byte("\n")) // for terminals, as in other responses
}
