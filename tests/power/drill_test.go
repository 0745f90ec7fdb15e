package power

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// machine is a member with its disk, and a client that uses only that member.
type machine struct {
	*cluster.Member
	disk   disk
	client *clientv3.Client
}

// drill is a cluster whose machines lose power.
type drill struct {
	machines []*machine
	store    disk     // has the archive
	flags    []string // further flags for coordd
	rand     *rand.Rand
	writes   ledger
	cuts     int
}

// newDrill starts a cluster on new disks.
func newDrill(t *testing.T, fs fileSystem, size int, random *rand.Rand, flags ...string) *drill {
	d := &drill{store: newDisk(t, fs), flags: flags, rand: random}
	for i := range size {
		m := &machine{disk: newDisk(t, fs)}
		m.Member = cluster.NewMember(t, fmt.Sprint("m", i+1), "--snapshot-count=100", "--snapshot-catchup-entries=50")
		m.Dir = filepath.Join(m.disk.dir, "coordd", "data") // the member must also make the parent durable
		m.client = connect(t, m.ClientURL)
		d.machines = append(d.machines, m)
	}
	d.emptyArchive(t)
	d.use(t, d.initialCluster())
	d.start(t)
	must.OK(t, d.ready(t.Context()))
	d.addBallast(t)
	return d
}

// connect returns a client that finds a restarted member at once.
func connect(t *testing.T, url string) *clientv3.Client {
	const pause = 50 * time.Millisecond
	params := grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: pause, Multiplier: 1, MaxDelay: pause}, MinConnectTimeout: limit}
	c := must.Get(clientv3.New(clientv3.Config{
		Endpoints: []string{url}, Logger: zap.NewNop(), DialOptions: []grpc.DialOption{grpc.WithConnectParams(params)},
	}))(t)
	t.Cleanup(func() { _ = c.Close() }) // the member may be gone
	return c
}

func (d *drill) archive() string { return filepath.Join(d.store.dir, "archive") }

func (d *drill) emptyArchive(t *testing.T) {
	must.OK(t, os.RemoveAll(d.archive()))
	must.OK(t, os.Mkdir(d.archive(), 0o700))
	must.OK(t, d.store.flush())
}

// initialCluster returns the flag that lists the founders.
func (d *drill) initialCluster() string {
	var all []string
	for _, m := range d.machines {
		all = append(all, m.Name+"="+m.PeerURL)
	}
	return "--initial-cluster=" + strings.Join(all, ",")
}

// use selects coordd for the next starts, with the flags by which the members find each other.
func (d *drill) use(t *testing.T, founding ...string) {
	for _, m := range d.machines {
		m.Use(cluster.Program(t), slices.Concat(founding, []string{"--backup-url", d.archive(), "--downgrade-check-time=100ms"}, d.flags)...)
	}
}

// start starts the members that were killed, and does not wait for them. One that has ended by itself stays down.
func (d *drill) start(t *testing.T) {
	for _, m := range d.machines {
		if m.Pid() == 0 {
			must.OK(t, m.Start())
		}
	}
}

func kill(machines []*machine) {
	for _, m := range machines {
		m.Kill()
	}
}

// wipe kills all members, and deletes their data for good.
func (d *drill) wipe(t *testing.T) {
	kill(d.machines)
	for _, m := range d.machines {
		must.OK(t, os.RemoveAll(filepath.Dir(m.Dir)))
		must.OK(t, m.disk.flush())
	}
}

// victims returns all machines, or in one case of three a single one. The first is a random one.
func (d *drill) victims() []*machine {
	i := d.rand.IntN(len(d.machines))
	all := slices.Concat(d.machines[i:], d.machines[:i])
	if d.rand.IntN(3) == 0 {
		return all[:1]
	}
	return all
}

// The styles of a cut.
const (
	running   = "while the members run"
	frozen    = "after SIGSTOP"
	neighbour = "after SIGSTOP and the fsync of another program"
)

// cut cuts the power of machines and of further disks. It returns when the disks are mounted again.
func (d *drill) cut(t *testing.T, victims []*machine, disks ...disk) {
	style := []string{running, frozen, neighbour}[d.rand.IntN(3)]
	var names []string
	for _, m := range victims {
		names, disks = append(names, m.Name), append(disks, m.disk)
		if style != running {
			m.Pause()
		}
	}
	if style == neighbour {
		must.OK(t, atOnce(disks, disk.commitJournal))
	}
	must.OK(t, atOnce(disks, disk.shutDown))
	kill(victims)
	for _, disk := range disks {
		disk.remount(t)
	}
	d.cuts++
	t.Logf("cut the power of %v %s", names, style)
}

func atOnce(disks []disk, f func(disk) error) error {
	var g errgroup.Group
	for _, d := range disks {
		g.Go(func() error { return f(d) })
	}
	return g.Wait()
}
