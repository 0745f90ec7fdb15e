package main

// This file configures and observes servers with etcd's flags and API.

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

func configureFlags(r *run, c *cluster) error {
	var peers, initial []string
	for _, m := range c.nodes {
		address, err := c.reserve()
		if err != nil {
			return err
		}
		peers, initial = append(peers, "http://"+address), append(initial, m.name+"=http://"+address)
	}
	quota := max(8<<30, 4*int64(r.keys)*int64(r.valueBytes))
	if slices.ContainsFunc(r.workloads, func(w workload) bool { return w.kind&large != 0 }) {
		quota = max(quota, 4*int64(r.megabytes)*1e6, 4*int64(max(r.kubeNodes, r.maxNodes))*busyMix.bytes())
	}
	level := "error"
	if r.logs != "" {
		level = "info"
	}
	for i, m := range c.nodes {
		m.args = []string{
			"--name", m.name, "--data-dir", m.dir,
			"--listen-client-urls", "http://" + m.address, "--advertise-client-urls", "http://" + m.address,
			"--listen-peer-urls", peers[i], "--initial-advertise-peer-urls", peers[i],
			"--initial-cluster", strings.Join(initial, ","),
			"--log-level", level, "--quota-backend-bytes", fmt.Sprint(quota),
		}
		if r.profiles != "" {
			m.args = append(m.args, "--enable-pprof")
		}
	}
	return nil
}

// callOnce makes a call on a new connection. It fails at once if the member does not listen. A client
// would wait before it connects again, which would add to the measured time of a restart.
func callOnce(ctx context.Context, m *member, call func(context.Context, *grpc.ClientConn) error) error {
	creds := insecure.NewCredentials()
	if m.rootTLS != nil {
		creds = credentials.NewTLS(m.rootTLS)
	}
	cc, err := grpc.NewClient("passthrough:///"+m.address, grpc.WithTransportCredentials(creds))
	if err != nil {
		return err
	}
	defer cc.Close()
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	return call(ctx, cc)
}

// askRange makes a linearizable read.
func askRange(ctx context.Context, m *member) error {
	return callOnce(ctx, m, func(ctx context.Context, cc *grpc.ClientConn) error {
		_, err := pb.NewKVClient(cc).Range(ctx, &pb.RangeRequest{Key: []byte("ready")})
		return err
	})
}

func leadsRaft(ctx context.Context, m *member) bool {
	var st *pb.StatusResponse
	err := callOnce(ctx, m, func(ctx context.Context, cc *grpc.ClientConn) (err error) {
		st, err = pb.NewMaintenanceClient(cc).Status(ctx, &pb.StatusRequest{})
		return err
	})
	return err == nil && st.Leader == st.Header.MemberId
}

var levelMetrics = regexp.MustCompile(`(?m)^coordd_format_level(?:_max)? (\S+)$`)

// checkLevel returns an error until all members use their highest format level. A new cluster of
// coordd begins at level 1, without the features of later levels. Other servers have no levels.
func (c *cluster) checkLevel(ctx context.Context) error {
	for _, m := range c.nodes {
		metrics, err := m.fetch(ctx, "/metrics")
		if err != nil {
			return err
		}
		if l := levelMetrics.FindAllStringSubmatch(string(metrics), -1); len(l) == 2 && l[0][1] != l[1][1] {
			return fmt.Errorf("member %s has %s and %s", m.name, l[0][0], l[1][0])
		}
	}
	return nil
}

// fetch returns a page of the member.
func (m *member) fetch(ctx context.Context, path string) ([]byte, error) {
	scheme := "http://"
	if m.rootTLS != nil {
		scheme = "https://"
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+cmp.Or(m.pagesAddress, m.address)+path, nil)
	if err != nil {
		return nil, err
	}
	req.Close = true
	resp, err := (&http.Client{Transport: &http.Transport{TLSClientConfig: m.rootTLS}}).Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", req.URL, resp.Status)
	}
	return io.ReadAll(resp.Body)
}
