package large

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/tests/cluster"
)

var rounds = flag.Int("rounds", 3, "number of times that BenchmarkRebuild runs each command")

// disaster is a killed member with an archive of all its data.
type disaster struct {
	b       *testing.B
	member  *cluster.Member
	archive string
	// files is the member's directory, moved out of the data directory.
	files string
	keys  int
}

// procedure is one way to recover, with its measurements of each round.
type procedure struct {
	name string
	args []string
	// hasFiles is set if the member's files have survived.
	hasFiles bool
	// took is the time of the command, and served adds that until the first read and write, in seconds.
	took, served []float64
	// anonymous and resident are the command's peak memory without and with mapped files, in MB.
	anonymous, resident []float64
}

// BenchmarkRebuild measures the time and the memory of a rebuild, from the archive and from the files of the member.
func BenchmarkRebuild(b *testing.B) {
	d := newDisaster(b)
	rebuild := []string{"rebuild", "--yes", "--on", d.member.Name, "--backup-url", d.archive}
	all := []*procedure{
		{name: "rebuild from the archive", args: rebuild},
		// A cluster of one member still has its quorum.
		{name: "rebuild from the member's files", args: append(slices.Clone(rebuild), "--force"), hasFiles: true},
	}
	for round := range *rounds {
		for i := range all {
			d.measure(all[(round+i)%len(all)])
		}
	}
	fmt.Print("\n| median | command, s | until served, s | memory, MB | with mapped files, MB |\n|---|--:|--:|--:|--:|\n")
	for _, p := range all {
		fmt.Printf("| %s | %.1f | %.1f | %.0f | %.0f |\n",
			p.name, median(p.took), median(p.served), median(p.anonymous), median(p.resident))
	}
	b.ReportMetric(0, "ns/op")
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

// newDisaster fills a member, lets it archive a snapshot and some further writes, and kills it.
func newDisaster(b *testing.B) *disaster {
	size := *megabytes * mb
	if *valueBytes < 1000 || *valueBytes > mb || size < *valueBytes || *rounds < 1 {
		b.Fatalf("-value must be between 1000 and %d, and -mb and -rounds at least 1", mb)
	}
	m := cluster.NewMember(b, "m1", fmt.Sprint("--quota-backend-bytes=", 4*size+1000*mb))
	d := &disaster{
		b:       b,
		member:  m,
		archive: b.TempDir(),
		files:   filepath.Join(b.TempDir(), "member"),
		keys:    size / *valueBytes,
	}
	must.OK(b, vfs.CheckFree(vfs.OS().Free, d.archive, int64(5*size)))
	m.Restart(b)
	d.write(d.keys)
	m.Stop()
	m.Use(cluster.Program(b), "--backup-url", d.archive)
	d.start()
	d.awaitArchived(0)
	d.awaitArchived(d.write(max(d.keys/100, 1)))
	// This write is only in the WAL, so a rebuild must apply it.
	d.write(1)
	m.Kill()
	// The recovered members must not add to the archive, or the rounds would differ.
	m.Use(cluster.Program(b))
	must.OK(b, os.Rename(filepath.Join(m.Dir, "member"), d.files))
	fmt.Printf("%d keys of %d bytes\n", d.keys, *valueBytes)
	return d
}

func (d *disaster) start() {
	must.OK(d.b, d.member.Start())
	must.OK(d.b, d.member.WaitReady(stepLimit))
}

func (d *disaster) connect() *clientv3.Client {
	return must.Get(clientv3.NewFromURL(d.member.ClientURL))(d.b)
}

// write gives the first keys values that cannot be compressed, and returns the revision after that.
func (d *disaster) write(keys int) (revision int64) {
	c := d.connect()
	defer c.Close()
	random := rand.NewChaCha8([32]byte{})
	value := make([]byte, *valueBytes)
	var puts []clientv3.Op
	for i := range keys {
		must.Get(random.Read(value))(d.b)
		puts = append(puts, clientv3.OpPut(dataKey(i), string(value)))
		if len(puts) == min(mb / *valueBytes, 128) || i == keys-1 {
			revision = must.Get(c.Txn(d.b.Context()).Then(puts...).Commit())(d.b).Header.Revision
			puts = nil
		}
	}
	return revision
}

// awaitArchived waits until the archive can restore a revision.
func (d *disaster) awaitArchived(revision int64) {
	cluster.Eventually(d.b, stepLimit, func() error {
		// A check costs more than the upload.
		time.Sleep(3 * time.Second)
		r := cluster.Run(d.b, stepLimit, "backup", "verify", d.archive, "--latest", "-w", "json")
		var out struct{ Verified []struct{ Revision int64 } }
		if json.Unmarshal([]byte(r.Stdout), &out) != nil || len(out.Verified) != 1 || out.Verified[0].Revision < revision {
			return fmt.Errorf("the archive lacks revision %d: %+v", revision, r)
		}
		return nil
	})
}

// measure runs a procedure once, and checks that the member has all keys.
func (d *disaster) measure(p *procedure) {
	b, m := d.b, d.member
	must.OK(b, os.RemoveAll(m.Dir), os.Mkdir(m.Dir, 0o700))
	if p.hasFiles {
		must.OK(b, exec.Command("cp", "-al", d.files, m.Dir).Run())
	}
	// With the packages, root runs the command for another user. Without root, this fails.
	_ = os.Chown(m.Dir, 4711, 4711)
	syscall.Sync()
	begin := time.Now()
	d.runCommand(p)
	p.took = append(p.took, time.Since(begin).Seconds())
	d.start()
	defer m.Kill()
	c := d.connect()
	defer c.Close()
	must.Get(c.Put(b.Context(), "served", ""))(b)
	count := must.Get(c.Get(b.Context(), dataPrefix, clientv3.WithPrefix(), clientv3.WithCountOnly()))(b).Count
	p.served = append(p.served, time.Since(begin).Seconds())
	if count != int64(d.keys) {
		b.Fatalf("after %s, the member has %d of %d keys", p.name, count, d.keys)
	}
	fmt.Printf("%s: %.1f s, %.0f MB; the data file has %d MB\n", p.name, p.took, p.anonymous, dataBytes(m)/mb)
}

// runCommand runs the command of a procedure, and records its memory.
func (d *disaster) runCommand(p *procedure) {
	var out strings.Builder
	cmd := exec.Command(cluster.Program(d.b), slices.Concat(p.args, []string{"--"}, d.member.Args())...)
	cmd.Env = []string{}
	cmd.Stdout = &out
	cmd.Stderr = &out
	must.OK(d.b, cmd.Start())
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	peak := 0
	for len(ended) == 0 {
		peak = max(peak, anonymous(cmd.Process.Pid))
		time.Sleep(5 * time.Millisecond)
	}
	if err := <-ended; err != nil || p.hasFiles && strings.Contains(out.String(), "Take the archive") {
		d.b.Fatalf("%s: %v\n%s", p.name, err, &out)
	}
	p.anonymous = append(p.anonymous, float64(peak)/mb)
	p.resident = append(p.resident, float64(cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss<<10)/mb)
}
