package manual

// This file has the client without a login, which TestInstallsAreClosed sends to the machines that it has set up.

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/coordd/coordd/api"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// route is a method and a path of HTTP.
type route struct{ method, path string }

// pages are the paths that api.OpenAPI does not describe, including those for members.
var pages = []string{
	"/", "/console/", "/openapi.json", "/version", "/v2/keys",
	"/metrics", "/health", "/livez", "/readyz",
	"/debug/vars", "/debug/pprof/", "/debug/pprof/heap",
	"/coordd/messages", "/coordd/callback", "/raft",
}

// httpRoutes returns all routes of a member, with key as the key in a path.
func httpRoutes(t *testing.T, key string) (all []route) {
	var description struct{ Paths map[string]map[string]any }
	must.OK(t, json.Unmarshal([]byte(api.OpenAPI()), &description))
	for path, methods := range description.Paths {
		for method := range methods {
			all = append(all, route{strings.ToUpper(method), strings.Replace(path, "{key}", key, 1)})
		}
	}
	for _, path := range pages {
		all = append(all, route{http.MethodGet, path})
	}
	return all
}

var methodName = regexp.MustCompile(`_FullMethodName += "(.*)"`)

// grpcMethods returns the methods of all services, including those for members.
func grpcMethods(t *testing.T) (all []string) {
	for _, file := range must.Get(filepath.Glob(root + "/api/services/*_grpc.pb.go"))(t) {
		for _, found := range methodName.FindAllStringSubmatch(read(t, strings.TrimPrefix(file, root)), -1) {
			all = append(all, found[1])
		}
	}
	return all
}

// reachablePorts returns the sorted ports at which the machine accepts connections from the test's network.
func (m *machine) reachablePorts() (ports []string) {
	m.t.Helper()
	for line := range strings.Lines(m.do("ss --no-header --listening --tcp --numeric")) {
		local := strings.Fields(line)[3]
		port := local[strings.LastIndex(local, ":")+1:]
		conn, err := net.DialTimeout("tcp", net.JoinHostPort(m.ip, port), cluster.StartLimit)
		if errors.Is(err, syscall.ECONNREFUSED) {
			continue
		}
		must.OK(m.t, err)
		must.OK(m.t, conn.Close())
		ports = append(ports, port)
	}
	slices.Sort(ports)
	return slices.Compact(ports)
}

// stranger has neither a certificate nor a password. It tries each request with and without TLS.
type stranger struct {
	t       *testing.T
	address string
	http    *http.Client
	conns   []*grpc.ClientConn
}

func newStranger(t *testing.T, address string) stranger {
	anyServer := &tls.Config{InsecureSkipVerify: true}
	s := stranger{t: t, address: address}
	s.http = &http.Client{
		Timeout:   cluster.StartLimit,
		Transport: &http.Transport{TLSClientConfig: anyServer, DisableKeepAlives: true},
	}
	for _, transport := range []credentials.TransportCredentials{insecure.NewCredentials(), credentials.NewTLS(anyServer)} {
		conn := must.Get(grpc.NewClient(address, grpc.WithTransportCredentials(transport)))(t)
		t.Cleanup(func() { _ = conn.Close() })
		s.conns = append(s.conns, conn)
	}
	return s
}

// request returns the bodies of the responses to a request, and reports whether one of them is a success.
func (s stranger) request(r route) (bodies string, served bool) {
	for _, scheme := range []string{"http://", "https://"} {
		request := must.Get(http.NewRequest(r.method, scheme+s.address+r.path, nil))(s.t)
		response, err := s.http.Do(request)
		if err != nil {
			s.checkRefusal(r.path, err)
			continue
		}
		body, err := io.ReadAll(response.Body)
		s.checkRefusal(r.path, errors.Join(err, response.Body.Close()))
		bodies += string(body)
		served = served || response.StatusCode < http.StatusMultipleChoices
	}
	return bodies, served
}

// call reports whether a gRPC method answers an empty request.
func (s stranger) call(method string) (served bool) {
	for _, conn := range s.conns {
		ctx, cancel := context.WithTimeout(s.t.Context(), cluster.StartLimit)
		served = served || conn.Invoke(ctx, method, new(emptypb.Empty), new(emptypb.Empty)) == nil
		s.checkRefusal(method, ctx.Err())
		cancel()
	}
	return served
}

// checkRefusal fails the test if a request has timed out, because silence does not show that a route is closed.
func (s stranger) checkRefusal(path string, err error) {
	if errors.Is(err, context.DeadlineExceeded) {
		s.t.Fatalf("%s%s neither answers nor refuses: %v", s.address, path, err)
	}
}
