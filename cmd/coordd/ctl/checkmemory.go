package ctl

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/bench"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/pkg/clock"
	"github.com/coordd/coordd/pkg/keytext"
	"github.com/coordd/coordd/pkg/spelling"
)

// scaleValue is the size of the values of the check datascale.
const scaleValue = 1024

func newCheckDataScale(s *settings) *cobra.Command {
	var f loadFlags
	c := &cobra.Command{
		Use:   "datascale",
		Short: "Measure the memory that a member needs for data",
		Long: "Writes keys with values of 1 KiB, prints by how much the memory of the first member in --endpoints has grown, and\n" +
			"deletes the keys. The loads s, m, l and xl are 10000, 100000, 1000000 and 3000000 keys.",
		Example: "  coordd check datascale --load m --auto-compact",
		Args:    cli.Arguments(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			l, err := f.load()
			if err != nil {
				return err
			}
			if f.prefix == "" {
				return cli.Errorf(cli.ExitArguments, "--prefix is empty: the check needs keys of its own")
			}
			s.endpoints = s.endpoints[:1]
			return s.follow(cmd, func(ctx context.Context, c *client.Client, p *cli.Printer) error {
				s.endpoints = c.Endpoints() // in the form for calls
				first, cancel := context.WithTimeout(ctx, s.commandTimeout)
				defer cancel()
				if err := f.unused(first, c); err != nil {
					return err
				}
				fmt.Fprintf(p.Out, "Start data scale check for work load [%d key-value pairs, %d bytes per key-value, %d concurrent clients].\n", l.keys, scaleValue, l.writers) // error ignored: the result fails, too
				before, after, err := f.scale(cmd, s, c, l)
				if err != nil {
					return err
				}
				if err := f.cleanUp(cmd, s); err != nil {
					return err
				}
				return s.judge(cmd, []result{{true, fmt.Sprintf("Approximate system memory used : %.2f MB.", max(after-before, 0)/1e6)}})
			})
		},
	}
	f.register(c, "/etcdctl-check-datascale/")
	return c
}

// unused returns an error if there are keys below the prefix.
func (f *loadFlags) unused(ctx context.Context, c *client.Client) error {
	found, err := c.Get(ctx, f.prefix, client.WithPrefix(), client.WithCountOnly())
	if err == nil && found.Count > 0 {
		err = cli.Errorf(cli.ExitInput, "prefix %q has keys: delete them with `del --prefix` first, or choose another --prefix", f.prefix)
	}
	return err
}

// scale writes the keys of a load, and deletes them. It returns the memory of the member before and after the writes.
func (f *loadFlags) scale(cmd *cobra.Command, s *settings, c *client.Client, l load) (before, after float64, err error) {
	ctx := cmd.Context()
	if before, err = s.memory(ctx); err != nil {
		return 0, 0, err
	}
	defer func() {
		limit := max(s.commandTimeout, minCleanTime)
		if err != nil { // perhaps the member does not respond any more
			limit = s.commandTimeout
		}
		err = f.clear(cmd, c, l.keys, limit, err)
	}()
	value := strings.Repeat("v", scaleValue)
	var written atomic.Int64
	ended := showWritten(cmd, &written, int64(l.keys))
	writers, writing := errgroup.WithContext(ctx)
	for w := range l.writers {
		writers.Go(func() error {
			for n := w; n < l.keys; n += l.writers {
				ctx, cancel := context.WithTimeout(writing, s.commandTimeout)
				_, err := c.Put(ctx, fmt.Sprintf("%s%08d", f.prefix, n), value)
				cancel()
				if err != nil {
					return err
				}
				written.Add(1)
			}
			return nil
		})
	}
	err = writers.Wait()
	ended()
	if err != nil {
		return 0, 0, err
	}
	after, err = s.memory(ctx)
	return before, after, err
}

// clear deletes the keys of a check, also after an interrupt. It returns the error of the check, or else its own.
func (f *loadFlags) clear(cmd *cobra.Command, c *client.Client, keys int, limit time.Duration, failed error) error {
	shown := cli.NewKeyProgress(cmd, "deleted")
	err := bench.Delete(context.WithoutCancel(cmd.Context()), c, f.prefix, limit, func(n int64) { shown.Update(n, int64(keys)) })
	shown.End()
	if err != nil && failed != nil {
		cmd.PrintErrf("Keys of the check remain: delete them with `del --prefix %s`\n", keytext.Operands(f.prefix))
	}
	return cmp.Or(failed, err)
}

// showWritten shows the progress of writing keys until the returned function is called.
func showWritten(cmd *cobra.Command, written *atomic.Int64, keys int64) (end func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var showing sync.WaitGroup
	showing.Go(func() {
		shown := cli.NewKeyProgress(cmd, "written")
		defer shown.End()
		for clock.Sleep(ctx, cli.ProgressPause) == nil {
			shown.Update(written.Load(), keys)
		}
	})
	return func() {
		cancel()
		showing.Wait()
	}
}

// memory returns the memory of the process of the first endpoint, in bytes, from its metrics.
func (s *settings) memory(ctx context.Context) (float64, error) {
	const name = "process_resident_memory_bytes "
	files, err := s.tlsFiles()
	if err != nil {
		return 0, err
	}
	address := spelling.TrimScheme(s.endpoints[0])
	url := "http://" + address + "/metrics"
	transport := &http.Transport{}
	defer transport.CloseIdleConnections()
	if files != nil {
		secure, err := files.Client()
		if err != nil {
			return 0, err
		}
		url = "https://" + address + "/metrics"
		transport.DialTLSContext = func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, address)
			if err != nil {
				return nil, err
			}
			host, _, err := net.SplitHostPort(address)
			if err != nil {
				return nil, err
			}
			return secure.Handshake(ctx, conn, host, "http/1.1")
		}
	}
	ctx, cancel := context.WithTimeout(ctx, s.commandTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, err
	}
	resp, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		return 0, fmt.Errorf("cannot read the metrics of the member: %w", err)
	}
	defer resp.Body.Close() // it was only read, so an error loses nothing
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		if value, ok := strings.CutPrefix(lines.Text(), name); ok {
			return strconv.ParseFloat(value, 64)
		}
	}
	return 0, fmt.Errorf("the metrics at %s have no %s", url, name)
}
