package rpc

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/embed/inproc"
	"github.com/coordd/coordd/server/gateway"
)

// errNoPath is the error of methods that the JSON gateway does not offer.
var errNoPath = errors.New("the method has no HTTP path")

// jsonConn calls the methods of a member through the JSON gateway.
type jsonConn struct {
	url    string
	client *http.Client
	paths  map[string]string // by method
}

var _ grpc.ClientConnInterface = (*jsonConn)(nil)

// dialJSON serves the services as JSON, and returns a connection.
func dialJSON(t testing.TB, s *Services) *jsonConn {
	conn := inproc.New(inproc.Options{Forwards: true})
	s.Register(conn)
	g, err := gateway.New(gateway.Config{Conn: conn, MaxRequestBytes: 2 << 20})
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(g)
	t.Cleanup(func() {
		conn.Shutdown()
		server.CloseClientConnections()
		server.Close()
		g.Close()
		if err := conn.Close(); err != nil {
			t.Error(err)
		}
	})
	c := &jsonConn{server.URL, server.Client(), map[string]string{}}
	for _, p := range services.HTTPPaths() {
		c.paths[p.Method] = p.Path
	}
	return c
}

// post calls a method.
func (c *jsonConn) post(ctx context.Context, method string, body io.Reader) (*http.Response, error) {
	path := c.paths[method]
	if path == "" {
		return nil, errNoPath
	}
	return c.do(ctx, http.MethodPost, path, body)
}

// do sends a request with the token in ctx.
func (c *jsonConn) do(ctx context.Context, method, path string, body io.Reader) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, method, c.url+path, body)
	if err != nil {
		return nil, err
	}
	md, _ := metadata.FromOutgoingContext(ctx)
	if token := md.Get("token"); len(token) > 0 {
		r.Header.Set("Authorization", token[0])
	}
	return c.client.Do(r)
}

// keyCases are requests for keys in paths.
func (c *jsonConn) keyCases() []permissionCase {
	var cases []permissionCase
	for path, who := range map[string]allowed{"mine/k": mineToo, "mine/k?prefix": mineToo, "k?prefix": onlyRoot, "k": onlyRoot} {
		for _, method := range []string{http.MethodGet, http.MethodPut, http.MethodDelete, "watch"} {
			if method == http.MethodPut && strings.Contains(path, "?") {
				continue
			}
			cases = append(cases, permissionCase{method, path, who, func(ctx context.Context) error {
				ctx, end := context.WithCancel(ctx)
				defer end()
				method, query := method, ""
				if method == "watch" {
					method, query = http.MethodGet, "&watch"
					if !strings.Contains(path, "?") {
						query = "?watch"
					}
				}
				resp, err := c.do(ctx, method, "/v1/kv/"+path+query, strings.NewReader("v"))
				if err != nil {
					return err
				}
				defer resp.Body.Close()
				if resp.StatusCode == http.StatusOK {
					return nil
				}
				data, err := io.ReadAll(resp.Body)
				return errors.Join(err, jsonError(data))
			}})
		}
	}
	return cases
}

// jsonError returns the error in a response.
func jsonError(data []byte) error {
	var e struct {
		Code    codes.Code
		Message string
	}
	if err := json.Unmarshal(data, &e); err != nil {
		return err
	}
	return status.Error(e.Code, e.Message)
}

func (c *jsonConn) Invoke(ctx context.Context, method string, args, reply any, _ ...grpc.CallOption) error {
	body, err := protojson.Marshal(args.(proto.Message))
	if err != nil {
		return err
	}
	resp, err := c.post(ctx, method, strings.NewReader(string(body)))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return jsonError(data)
	}
	return protojson.Unmarshal(data, reply.(proto.Message))
}

// jsonStream is a stream through the JSON gateway.
type jsonStream struct {
	grpc.ClientStream // nil
	ctx               context.Context
	requests          *io.PipeWriter
	opened            chan struct{} // closed when the fields below are valid
	responses         *json.Decoder
	err               error
}

func (c *jsonConn) NewStream(ctx context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	if c.paths[method] == "" {
		return nil, errNoPath
	}
	r, w := io.Pipe()
	context.AfterFunc(ctx, func() { _ = r.Close() })
	s := &jsonStream{ctx: ctx, requests: w, opened: make(chan struct{})}
	go func() { // ends with ctx
		defer close(s.opened)
		var resp *http.Response
		if resp, s.err = c.post(ctx, method, r); s.err == nil {
			s.responses = json.NewDecoder(resp.Body)
			context.AfterFunc(ctx, func() { _ = resp.Body.Close() })
		}
	}()
	return s, nil
}

func (s *jsonStream) Context() context.Context { return s.ctx }
func (s *jsonStream) CloseSend() error         { return s.requests.Close() }

func (s *jsonStream) SendMsg(m any) error {
	data, err := protojson.Marshal(m.(proto.Message))
	if err == nil {
		_, err = s.requests.Write(data)
	}
	return err
}

func (s *jsonStream) RecvMsg(m any) error {
	<-s.opened
	if s.err != nil {
		return s.err
	}
	var v struct{ Result, Error json.RawMessage }
	if err := s.responses.Decode(&v); err != nil {
		return err
	}
	if v.Error != nil {
		return jsonError(v.Error)
	}
	return protojson.Unmarshal(v.Result, m.(proto.Message))
}
