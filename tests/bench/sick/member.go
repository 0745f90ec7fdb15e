package main

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/coordd/coordd/tests/faults"
)

const clientPort, peerPort, metricsPort = "2379", "2380", "2381"

// member is one server process.
type member struct {
	name, ip           string
	clientURL, peerURL string
	log                string
	disk               *faults.Disk // nil unless the scenario delays flushes

	process *os.Process
	exited  chan struct{}
	killed  atomic.Bool
}

func (m *member) dir() string        { return filepath.Join(sandboxDir, m.name) }
func (m *member) namespace() string  { return filepath.Join(sandboxDir, "netns", m.name) }
func (m *member) metricsURL() string { return "http://" + m.ip + ":" + metricsPort }

// start starts the process. It calls abort if the process later ends by itself.
func (m *member) start(program string, flags []string, abort func(error)) error {
	log, err := os.Create(m.log)
	if err != nil {
		return err
	}
	defer log.Close() // the process has its own descriptor
	cmd := exec.Command("nsenter", append([]string{
		"--net=" + m.namespace(), program, "--name", m.name, "--data-dir", filepath.Join(m.dir(), "data"),
		"--listen-client-urls", m.clientURL, "--advertise-client-urls", m.clientURL,
		"--listen-peer-urls", m.peerURL, "--initial-advertise-peer-urls", m.peerURL, "--listen-metrics-urls", m.metricsURL(),
	}, flags...)...)
	cmd.Stdout, cmd.Stderr, cmd.Env = log, log, os.Environ()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if m.disk != nil {
		cmd.Args[0] = cmd.Path // Launch does not search for the program
		started, err := m.disk.Launch(cmd)
		if err != nil {
			return err
		}
		defer started()
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	m.process, m.exited = cmd.Process, make(chan struct{})
	go func() {
		defer close(m.exited)
		_ = cmd.Wait() // the result is in cmd.ProcessState
		if !m.killed.Load() {
			text, _ := os.ReadFile(m.log) // empty after an error
			abort(fmt.Errorf("member %s ended by itself: %v\n%s", m.name, cmd.ProcessState, text[max(0, len(text)-2000):]))
		}
	}()
	return nil
}

// kill ends the process, if there is one, and waits for it.
func (m *member) kill() {
	if m.process != nil {
		m.killed.Store(true)
		_ = m.process.Kill() // the process may have ended already
		<-m.exited
	}
}

// metrics are the values of a member's metrics, by name and labels.
type metrics map[string]float64

const (
	leadsMetric        = "etcd_server_is_leader"
	changesMetric      = "etcd_server_leader_changes_seen_total"
	flushesMetric      = "etcd_disk_wal_fsync_duration_seconds_count"
	quickFlushesMetric = `etcd_disk_wal_fsync_duration_seconds_bucket{le="0.128"}`
	levelMetric        = "coordd_format_level"
	maxLevelMetric     = "coordd_format_level_max"
)

func (m *member) metrics(ctx context.Context) (metrics, error) {
	ctx, cancel := context.WithTimeout(ctx, waitLimit)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, m.metricsURL()+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	values, lines := metrics{}, bufio.NewScanner(resp.Body)
	for lines.Scan() {
		name, text, _ := strings.Cut(lines.Text(), " ")
		if v, err := strconv.ParseFloat(text, 64); err == nil {
			values[name] = v
		}
	}
	if _, ok := values[changesMetric]; !ok && lines.Err() == nil {
		return nil, fmt.Errorf("%s answers with %s and without %s", req.URL, resp.Status, changesMetric)
	}
	return values, lines.Err()
}
