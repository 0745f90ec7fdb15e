package sites

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/mem"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
	"github.com/coordd/coordd/tests/faults"
)

var (
	rounds = flag.Int("rounds", 5, "number of measurements")
	length = flag.Duration("time", 5*time.Second, "duration of a measurement")
	rate   = flag.Int("rate", 150, "puts per second that the watchers get")
)

const watchers, streams = 10_000, 100

// stage is three voters and a client of their leader.
type stage struct {
	*faults.Site
	b      *testing.B
	leader *cluster.Member
	client *client.Client
	added  int
}

func newStage(b *testing.B) *stage {
	s := &stage{Site: faults.NewSite(b, 3, -1), b: b}
	s.Cluster.AwaitLevel(b)
	s.leader = s.Cluster.Leader(b)
	s.client = s.Cluster.Native(b, slices.Index(s.Cluster.Members, s.leader))
	return s
}

// replica adds a replica, and returns it with the function that removes it. It would have a machine of its own, so
// it has its files in memory, and yields the processors to the voters.
func (s *stage) replica() (*cluster.Member, func()) {
	s.added++
	m := s.NewMember(s.b, fmt.Sprint("r", s.added))
	m.Dir = must.Get(os.MkdirTemp("/dev/shm", "coordd-replica-"))(s.b)
	s.b.Cleanup(func() { _ = os.RemoveAll(m.Dir) }) // after a failure
	addReplica(s.b, s.Site, m)
	for _, thread := range must.Get(os.ReadDir(fmt.Sprintf("/proc/%d/task", m.Pid())))(s.b) { // new ones inherit this
		_ = unix.Setpriority(unix.PRIO_PROCESS, must.Get(strconv.Atoi(thread.Name()))(s.b), 19) // it may have ended
	}
	return m, func() {
		m.Kill()
		run(s.b, "member", "remove", m.Name, "--endpoints", s.leader.ClientURL)
		must.Get(0, os.RemoveAll(m.Dir))(s.b)
	}
}

// puts writes at a fixed rate. It returns the voters' processor time for a put, and the p99 from the time at which a
// put was due.
func (s *stage) puts(perSecond int) (each, p99 time.Duration) {
	took := make([]time.Duration, int(length.Seconds()*float64(perSecond)))
	before, begin, value := s.processorTime(), time.Now(), strings.Repeat("v", 256)
	var all sync.WaitGroup
	for i := range took {
		due := begin.Add(time.Duration(i) * time.Second / time.Duration(perSecond))
		time.Sleep(time.Until(due))
		all.Go(func() {
			if _, err := s.client.Put(s.b.Context(), fmt.Sprint("busy/", i%100), value); err != nil {
				s.b.Error(err)
			}
			took[i] = time.Since(due)
		})
	}
	all.Wait()
	slices.Sort(took)
	return (s.processorTime() - before) / time.Duration(len(took)), took[len(took)*99/100]
}

func (s *stage) processorTime() (sum time.Duration) {
	for _, m := range s.Cluster.Members {
		var t unix.Timespec
		must.Get(0, unix.ClockGettime(int32(^m.Pid()<<3|2), &t))(s.b) // the id that clock_getcpuclockid returns
		sum += time.Duration(t.Nano())
	}
	return sum
}

// counting is a codec that counts received bytes instead of decoding them, which would take both processors.
type counting struct{ bytes atomic.Int64 }

func (*counting) Name() string { return "proto" }

func (*counting) Marshal(v any) (mem.BufferSlice, error) {
	data, err := v.(*rpcpb.WatchRequest).MarshalVT()
	return mem.BufferSlice{mem.SliceBuffer(data)}, err
}

func (c *counting) Unmarshal(data mem.BufferSlice, _ any) error {
	c.bytes.Add(int64(data.Len()))
	return nil
}

// watched returns the voters' processor time for a put, while the watchers are at some members.
func (s *stage) watched(at ...*cluster.Member) time.Duration {
	ctx, cancel := context.WithCancel(s.b.Context())
	defer cancel()
	codec := new(counting)
	create := &rpcpb.WatchCreateRequest{Key: []byte("busy/"), RangeEnd: []byte("busy0")}
	for i := range streams {
		address := strings.TrimPrefix(at[i%len(at)].ClientURL, "http://")
		conn := must.Get(grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials())))(s.b)
		defer conn.Close()
		stream := must.Get(services.NewWatchClient(conn).Watch(ctx, grpc.ForceCodecV2(codec)))(s.b)
		for range watchers / streams {
			must.Get(0, stream.Send(&rpcpb.WatchRequest{RequestUnion: &rpcpb.WatchRequest_CreateRequest{CreateRequest: create}}))(s.b)
			must.Get(stream.Recv())(s.b)
		}
		go func() {
			for stream.RecvMsg(nil) == nil {
			}
		}()
	}
	each, _ := s.puts(*rate)
	cluster.Eventually(s.b, limit, func() error {
		if got, values := codec.bytes.Load(), int64(length.Seconds()*float64(*rate))*watchers*256; got < values {
			return fmt.Errorf("the watchers have got %d bytes for %d bytes of values", got, values)
		}
		return nil
	})
	return each
}

// report reports the median of some ratios, and prints their range.
func report(b *testing.B, name string, ratios []float64) {
	slices.Sort(ratios)
	fmt.Printf("%s: %.2f to %.2f\n", name, ratios[0], ratios[len(ratios)-1])
	b.ReportMetric(ratios[len(ratios)/2], name)
	b.ReportMetric(0, "ns/op")
}

// BenchmarkWatchers compares the voters' processor time for a put with that without watchers and replicas.
func BenchmarkWatchers(b *testing.B) {
	s := newStage(b)
	var atVoters, atReplicas []float64
	for range *rounds {
		base, _ := s.puts(*rate)
		voters := s.watched(s.Cluster.Members...)
		first, removeFirst := s.replica()
		second, removeSecond := s.replica()
		replicas := s.watched(first, second)
		removeFirst()
		removeSecond()
		fmt.Printf("without watchers %v, at voters %v, at replicas %v\n", base, voters, replicas)
		atVoters, atReplicas = append(atVoters, float64(voters)/float64(base)), append(atReplicas, float64(replicas)/float64(base))
	}
	report(b, "at-voters/none", atVoters)
	report(b, "at-replicas/none", atReplicas)
}

// BenchmarkDistance compares the p99 of puts with that without a replica, before and afterwards.
func BenchmarkDistance(b *testing.B) {
	const perSecond, settle = 500, 2 * time.Second // a change of members disturbs puts for a moment
	s := newStage(b)
	var far, stopped []float64
	s.puts(perSecond) // warms up
	_, before := s.puts(perSecond)
	for range *rounds {
		m, remove := s.replica()
		setLinks(s.Site, m, faults.Rule{Delay: 100 * time.Millisecond})
		time.Sleep(settle)
		_, delayed := s.puts(perSecond)
		m.Pause()
		_, paused := s.puts(perSecond)
		remove()
		time.Sleep(settle)
		_, after := s.puts(perSecond)
		fmt.Printf("before %v, far %v, stopped %v, after %v\n", before, delayed, paused, after)
		base := float64(before+after) / 2
		far, stopped, before = append(far, float64(delayed)/base), append(stopped, float64(paused)/base), after
	}
	report(b, "far/none", far)
	report(b, "stopped/none", stopped)
}
