package cold

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/snapshot"
	"github.com/coordd/coordd/tests/cluster"
)

var (
	megabytes  = flag.Int("mb", 300, "size of the values, in millions of bytes")
	valueBytes = flag.Int("value", 10_000, "size of a value, in bytes")
	rounds     = flag.Int("rounds", 3, "number of measurements")
	kept       = flag.String("snapshot", "", "snapshot to use and keep; created if it is missing")
)

func TestMain(m *testing.M) { cluster.Main(m) }

// BenchmarkCold reports the medians of the ratios to cp and sync.
func BenchmarkCold(b *testing.B) {
	dir, source := b.TempDir(), *kept
	if source == "" {
		source = filepath.Join(dir, "source.db")
	}
	if _, err := os.Stat(source); err != nil {
		create(b, source)
	}
	info, err := os.Stat(source)
	must.OK(b, err)
	fmt.Printf("a snapshot of %d MB\n", info.Size()/1e6)
	var restores, backups []float64
	for range *rounds {
		copied := filepath.Join(dir, "copy.db")
		cp := func() float64 {
			evict(b, source)
			defer os.Remove(copied)
			return measure(b, "cp and sync", 0, "sh", "-c", `cp --reflink=never "$0" "$1" && sync "$1"`, source, copied)
		}
		base := cp()

		m := cluster.NewMember(b, "m", fmt.Sprint("--quota-backend-bytes=", 2*info.Size()+1<<30))
		evict(b, source)
		restore := measure(b, "restore", 0, cluster.Program(b), "snapshot", "restore", source, "--data-dir", m.Dir,
			"--name", m.Name, "--initial-cluster", m.Name+"="+m.PeerURL, "--initial-advertise-peer-urls", m.PeerURL)

		must.OK(b, m.Start())
		must.OK(b, m.WaitReady(20*time.Minute))
		awaitIdle(m.Pid()) // it verifies its data after the start
		unmap(b, m.Pid(), datadir.Dir{Root: m.Dir}.Data())
		evict(b, datadir.Dir{Root: m.Dir}.Data())
		backup := measure(b, "backup", m.Pid(), cluster.Program(b), "snapshot", "save", copied, "--endpoints", m.ClientURL)
		m.Kill()
		must.OK(b, errors.Join(os.Remove(copied), os.RemoveAll(m.Dir)))

		base = (base + cp()) / 2 // the speed of a shared disk drifts
		restores, backups = append(restores, restore/base), append(backups, backup/base)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(slices.Sorted(slices.Values(restores))[*rounds/2], "restore/cp")
	b.ReportMetric(slices.Sorted(slices.Values(backups))[*rounds/2], "backup/cp")
}

// create writes a snapshot in which half of the keys were replaced twice, so that new leaves have taken
// the pages of old ones.
func create(b *testing.B, path string) {
	data, err := backend.Open(filepath.Join(b.TempDir(), "db"), backend.Options{NoSync: true})
	must.OK(b, err)
	random := rand.NewChaCha8([32]byte{})
	value := make([]byte, *valueBytes)
	_, _ = random.Read(value) // never fails
	var ids []backend.CheckedRow
	var pos backend.Position
	changes, main := 0, int64(1)
	changed := func(n int) {
		if changes += n; changes**valueBytes >= 4<<20 {
			changes, pos.Index = 0, pos.Index+1
			must.OK(b, data.Commit(pos, true))
		}
	}
	for range 3 {
		var rest []backend.CheckedRow
		for group := range slices.Chunk(ids, 12) {
			if random.Uint64()%2 == 0 {
				rest = append(rest, group...)
			} else {
				data.DeleteRows(group)
				changed(len(group))
			}
		}
		for ids = rest; len(ids) < *megabytes*1e6 / *valueBytes; changed(1) {
			main++
			key := fmt.Appendf(nil, "/registry/pods/default/%016x", random.Uint64())
			row, err := (&kvpb.KeyValue{Key: key, Value: value, CreateRevision: main, ModRevision: main, Version: 1}).MarshalVT()
			must.OK(b, err)
			id := backend.CheckedRow{Revision: backend.Revision{Main: main}}
			data.AppendRow(id.Revision, false, row)
			ids = append(ids, id)
		}
	}
	must.OK(b, data.Commit(pos, true))
	image, err := data.Snapshot()
	must.OK(b, err)
	err = snapshot.Write(path, func(w io.Writer) error { return snapshot.WriteSum(w, image) })
	must.OK(b, errors.Join(err, image.Close(), data.Close(), os.Remove(data.Path())))
}

// measure runs a command, prints what it has taken, and returns its seconds. member is 0, or the
// process of a member that works for the command.
func measure(b *testing.B, name string, member int, program string, args ...string) float64 {
	var out strings.Builder
	cmd := exec.CommandContext(b.Context(), program, args...)
	cmd.Stdout, cmd.Stderr = &out, &out
	memberTime, memberMemory, begin := processorTime(member), memory(member), time.Now()
	must.OK(b, cmd.Start())
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	for own, grown := 0, 0; ; {
		select {
		case <-time.After(50 * time.Millisecond):
			own, grown = max(own, memory(cmd.Process.Pid)), max(grown, memory(member)-memberMemory)
		case err := <-ended:
			took := time.Since(begin).Seconds()
			if err != nil {
				b.Fatalf("%s: %v\n%s", name, err, &out)
			}
			busy := cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime() + processorTime(member) - memberTime
			fmt.Printf("%-12s %6.1f s, processor %5.1f s, memory %4d MB, and %d MB more in the member\n",
				name, took, busy.Seconds(), own/1e6, grown/1e6)
			return took
		}
	}
}

// memory returns the anonymous memory of a process in bytes, or 0 if there is no such process.
func memory(pid int) (bytes int) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(status), "RssAnon:")
	_, _ = fmt.Sscan(rest, &bytes)
	return bytes << 10
}

// processorTime returns the processor time of a process, or 0 if there is no such process.
func processorTime(pid int) time.Duration {
	var t unix.Timespec
	if pid == 0 || unix.ClockGettime(int32(^pid<<3|2), &t) != nil { // the id that clock_getcpuclockid returns
		return 0
	}
	return time.Duration(t.Nano())
}

// awaitIdle waits until a process has hardly computed for three seconds.
func awaitIdle(pid int) {
	for last := -time.Second; processorTime(pid)-last > 300*time.Millisecond; time.Sleep(3 * time.Second) {
		last = processorTime(pid)
	}
}

// unmap removes the pages of a file from the memory maps of a process. The system evicts no mapped page.
func unmap(b *testing.B, pid int, path string) {
	maps, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	must.OK(b, err)
	process, err := unix.PidfdOpen(pid, 0)
	must.OK(b, err)
	defer unix.Close(process)
	for line := range strings.Lines(string(maps)) {
		var from, to uintptr
		if _, err := fmt.Sscanf(line, "%x-%x", &from, &to); err != nil || !strings.HasSuffix(line, path+"\n") {
			continue
		}
		for ; from < to; from += 1 << 30 {
			part := [2]uintptr{from, min(to-from, 1<<30)} // a struct iovec
			_, _, errno := unix.Syscall6(unix.SYS_PROCESS_MADVISE,
				uintptr(process), uintptr(unsafe.Pointer(&part)), 1, unix.MADV_PAGEOUT, 0, 0)
			if errno != 0 {
				b.Fatalf("cannot evict the pages of the member: %v; run as root", errno)
			}
		}
	}
}

// evict removes a file from the page cache, and fails if a part remains.
func evict(b *testing.B, path string) {
	f, err := os.Open(path)
	must.OK(b, err)
	defer f.Close()
	must.OK(b, errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)))
	info, err := f.Stat()
	must.OK(b, err)
	var stat unix.Cachestat_t
	if unix.Cachestat(uint(f.Fd()), new(unix.CachestatRange), &stat, 0) != nil {
		return // before Linux 6.5
	}
	if cached := int64(stat.Cache) * int64(os.Getpagesize()); cached > info.Size()/20 {
		b.Fatalf("%d MB of %s remain in the page cache; set TMPDIR to a directory on a disk", cached/1e6, path)
	}
}
