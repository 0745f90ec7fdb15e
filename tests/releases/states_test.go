package releases

// This file opens the states that only 0.9.0 and earlier releases could leave behind. Later releases lack the commands
// or the behavior, so these tests stay with 0.9.0.

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/tests/cluster"
)

// lastWithOldWays is the last release that has left such states.
var lastWithOldWays = since("0.9.0")[0]

// joinFlags returns the flags of a member whose cluster has the first n members of the folder as its voters.
func (f *folder) joinFlags(m *cluster.Member, n int) []string {
	var urls []string
	for _, voter := range f.Members[:n] {
		urls = append(urls, voter.PeerURL)
	}
	role := "--expect=" + strconv.Itoa(n)
	if slices.Index(f.Members, m) >= n {
		role = "--replica"
	}
	return []string{"--initial-cluster=", "--join", strings.Join(urls, ","), role}
}

// useJoin gives all members a program, the result of joinFlags, and further flags.
func (f *folder) useJoin(program string, voters int, flags ...string) {
	for _, m := range f.Members {
		m.Use(program, append(f.joinFlags(m, voters), flags...)...)
	}
}

// backupFlags returns the flags for an archive and for scheduled snapshots in the folder.
func (f *folder) backupFlags() []string {
	return []string{
		"--backup-url", f.archive().url(),
		"--backup-retention=0",
		"--backup-dir", filepath.Join(f.dir, "snapshots"),
		"--backup-interval=1h",
	}
}

func (f *folder) archive() *archiveFolder { return &archiveFolder{dir: f.dir} }

// fillAndArchive starts the members, writes keys and users, and waits until the archive has them.
func (f *folder) fillAndArchive(t *testing.T, r *release) {
	must.OK(t, os.MkdirAll(f.archive().url(), 0o700))
	f.Start(t)
	awaitLevel(t, nil, r.level, f.Members...)
	fill(t, f.Etcd(t, 0))
	addUsers(t, f.Etcd(t, 0))
	f.archive().archivePut(t, f.Members[0], r.program(t), "last")
}

// wipe kills members, and deletes their data directories.
func wipe(t *testing.T, members ...*cluster.Member) {
	(&cluster.Cluster{Members: members}).Kill()
	for _, m := range members {
		must.OK(t, os.RemoveAll(m.Dir))
	}
}

// rejoin prepares members with the current release, and starts them one after another.
func (f *folder) rejoin(t *testing.T, members []*cluster.Member, flags ...string) {
	t.Helper()
	for _, m := range members {
		must.Get(f.command(cluster.Program(t), m, append([]string{"rejoin"}, flags...)...))(t)
		m.Restart(t)
	}
}

// wantWhole checks that all members have some values, that they are the only voters, and that they take a write.
func (f *folder) wantWhole(t *testing.T, want []string) {
	t.Helper()
	for _, m := range f.Members {
		wantSame(t, valuesOf(t, "root", m.ClientURL), want)
	}
	c := connect(t, nil, "root", f.Members[0].ClientURL)
	cluster.Eventually(t, limit, func() error {
		members := must.Get(c.MemberList(t.Context()))(t).Members
		if len(members) != f.Size() || slices.ContainsFunc(members, (*etcdserverpb.Member).GetIsLearner) {
			return fmt.Errorf("the members are %v", members)
		}
		return nil
	})
	for _, m := range f.Members {
		putAsRoot(t, m, "written at "+m.Name)
	}
	for _, m := range f.Members {
		if got := valuesOf(t, "root", m.ClientURL); len(got) != len(want)+f.Size() {
			t.Errorf("%s has %d keys after %d writes, and had %d", m.Name, len(got), f.Size(), len(want))
		}
	}
}

// The command recover has made a cluster of the first member, which has not started yet.
func TestOldRecovery(t *testing.T) {
	t.Parallel()
	r := lastWithOldWays
	f, want := storedFolder(t, r.number+"-recovered", func(f *folder) []string {
		f.startFilled(t, r)
		values := valuesOf(t, "root", f.Members[0].ClientURL)
		f.Kill()
		must.Get(output(f.sockets, r.program(t), "recover", "--data-dir", f.Members[0].Dir))(t)
		return values
	})
	f.Members[0].Restart(t)
	wantSame(t, valuesOf(t, "root", f.Members[0].ClientURL), want)
	f.rejoin(t, f.Members[1:], "--force", "--endpoints", f.Members[0].ClientURL, "--user", "root:"+password)
	f.wantWhole(t, want)
}

// Each voter was restored on its own machine, and none has started yet.
func TestOldRestoresOfAllVoters(t *testing.T) {
	t.Parallel()
	r := lastWithOldWays
	for _, name := range []string{"snapshot-join", "snapshot-initial-cluster", "backup-join", "backup-initial-cluster"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			command, forming, _ := strings.Cut(name, "-")
			use := func(f *folder, program string) {
				for _, m := range f.Members {
					m.Use(program, f.backupFlags()...)
				}
				if forming == "join" {
					f.useJoin(program, f.Size(), f.backupFlags()...)
				}
			}
			f, want := storedFolder(t, r.number+"-restored-"+name, func(f *folder) []string {
				use(f, r.program(t))
				return f.writeRestores(t, r, command)
			})
			use(f, cluster.Program(t))
			f.Start(t)
			f.wantWhole(t, want)
		})
	}
}

// writeRestores fills a cluster, wipes it, and runs "snapshot restore" or "backup restore" for each member.
func (f *folder) writeRestores(t *testing.T, r *release, command string) []string {
	f.fillAndArchive(t, r)
	first, source := f.Members[0], f.archive().url()
	values := valuesOf(t, "root", first.ClientURL)
	if command == "snapshot" {
		source = filepath.Join(t.TempDir(), snapshotFile)
		run(t, r.program(t), as("root", first.ClientURL, "snapshot", "save", source)...)
	}
	wipe(t, f.Members...)
	for _, m := range f.Members {
		must.Get(output(f.sockets, r.program(t), slices.Concat([]string{command, "restore", source, "--"}, m.Args())...))(t)
	}
	return values
}

// Both voters were lost, and the cluster was rebuilt on their read replica, which has invited them.
func TestOldInvitations(t *testing.T) {
	t.Parallel()
	const voters = 2
	r := lastWithOldWays
	f, want := storedFolder(t, r.number+"-inviting", func(f *folder) []string {
		replica := f.Members[voters]
		f.useJoin(r.program(t), voters, "--backup-url", f.archive().url())
		f.fillAndArchive(t, r)
		stateOf(t, replica)
		wipe(t, f.Members[:voters]...)
		replica.Kill()
		must.OK(t, os.RemoveAll(f.archive().url()))
		f.useJoin(r.program(t), voters)
		must.Get(f.command(r.program(t), replica, "rebuild", "--on", replica.Name, "--voters=3"))(t)
		replica.Restart(t)
		putAsRoot(t, replica, "after the rebuild")
		values := valuesOf(t, "root", replica.ClientURL)
		replica.Kill()
		must.Get(os.Stat(filepath.Join(replica.Dir, "member", "inviting")))(t)
		return values
	})
	f.useJoin(cluster.Program(t), voters)
	replica := f.Members[voters]
	replica.Restart(t)
	wantSame(t, valuesOf(t, "root", replica.ClientURL), want)
	f.rejoin(t, f.Members[:voters], "--endpoints", replica.ClientURL, "--user", "root:"+password)
	f.wantWhole(t, want)
}

// killSwap runs a rebuild of a release on a member, and kills it just before the old files move. It needs strace.
func (f *folder) killSwap(t *testing.T, r *release, m *cluster.Member) {
	strace := []string{"-f", "-P", filepath.Join(m.Dir, "member"), "-e", "inject=/^rename:error=EIO:signal=KILL"}
	_, err := f.command("strace", m, append(strace, r.program(t), "rebuild", "--on", m.Name)...)
	if _, missing := os.Stat(filepath.Join(m.Dir, layout.NewMember, layout.Journal)); missing != nil {
		t.Fatalf("%v; the rebuild has ended with: %v", missing, err)
	}
}

// The command rebuild was killed before, between or after the two renames of its swap.
func TestOldInterruptedSwap(t *testing.T) {
	t.Parallel()
	r := lastWithOldWays
	for renamed := range 3 {
		t.Run(fmt.Sprint(renamed, " renames"), func(t *testing.T) {
			f, want := storedFolder(t, r.number+"-swap-interrupted", func(f *folder) []string {
				f.useJoin(r.program(t), f.Size())
				f.Start(t)
				awaitLevel(t, nil, r.level, f.Members...)
				fill(t, f.Etcd(t, 0))
				addUsers(t, f.Etcd(t, 0))
				values := valuesOf(t, "root", f.Members[0].ClientURL)
				f.Kill()
				f.killSwap(t, r, f.Members[0])
				return values
			})
			f.useJoin(cluster.Program(t), f.Size())
			first := f.Members[0]
			in := func(names ...string) string { return filepath.Join(first.Dir, filepath.Join(names...)) }
			journal, _, err := vfs.ReadState[swapJournal](vfs.OS(), in(layout.NewMember, layout.Journal))
			must.OK(t, err)
			renames := [][2]string{{in("member"), in(journal.Kept)}, {in(layout.NewMember, "member"), in("member")}}
			for _, paths := range renames[:renamed] {
				must.OK(t, os.Rename(paths[0], paths[1]))
			}
			if renamed == 1 {
				_, err := output(f.sockets, cluster.Program(t), first.Args()...)
				if err == nil || !strings.Contains(err.Error(), "repeat that command") {
					t.Fatalf("a start between the renames: %v", err)
				}
			}
			must.Get(f.command(cluster.Program(t), first, "rebuild", "--on", first.Name))(t)
			keptFiles(t, first)
			first.Restart(t)
			f.rejoin(t, f.Members[1:])
			f.wantWhole(t, want)
		})
	}
}

// swapJournal has the name under which a swap keeps the old files.
type swapJournal struct {
	Kept string `json:"kept"`
}

// Check implements vfs.StateValue.
func (swapJournal) Check() error { return nil }

// emptyAnswers describe a cluster that has begun empty beside the backups of an earlier one.
type emptyAnswers struct {
	// Earlier and Later are the last results of valuesOf in the two clusters.
	Earlier, Later []string
	// Position is the end of the earlier cluster in the archive.
	Position string
}

// writeEmptyStart wipes a cluster, and starts it again beside its archive and its snapshots.
func (f *folder) writeEmptyStart(t *testing.T, r *release) (a emptyAnswers) {
	program, first := r.program(t), f.Members[0]
	f.useJoin(program, f.Size(), f.backupFlags()...)
	f.fillAndArchive(t, r)
	a.Earlier = valuesOf(t, "root", first.ClientURL)
	f.Kill()
	f.useJoin(program, f.Size(), append(f.backupFlags(), "--backup-interval=1s", "--backup-keep=1")...)
	must.OK(t, os.RemoveAll(filepath.Join(f.dir, "snapshots")))
	f.Start(t)
	cluster.Eventually(t, limit, func() error {
		if files, _ := filepath.Glob(filepath.Join(f.dir, "snapshots", "*Z-*.db")); len(files) == 0 {
			return errors.New("there is no snapshot")
		}
		return nil
	})
	wipe(t, f.Members...)
	a.Position = f.archive().periods(t, program)[0].Position

	f.useJoin(program, f.Size(), f.backupFlags()...)
	f.Start(t)
	awaitLevel(t, nil, r.level, f.Members...)
	addUsers(t, f.Etcd(t, 0))
	putAsRoot(t, first, "in the empty cluster")
	a.Later = valuesOf(t, "root", first.ClientURL)
	cluster.Eventually(t, limit, func() error {
		if periods := f.archive().periods(t, program); len(periods) != 2 {
			return fmt.Errorf("the archive has %+v", periods)
		}
		_, err := os.Stat(filepath.Join(first.Dir, "member", "empty-start"))
		return err
	})
	f.Kill()
	return a
}

// The cluster keeps serving, and the operator can still return to the earlier one.
func TestOldEmptyStart(t *testing.T) {
	t.Parallel()
	r, current := lastWithOldWays, cluster.Program(t)
	f, want := storedFolder(t, r.number+"-begun-empty", func(f *folder) emptyAnswers { return f.writeEmptyStart(t, r) })
	first := f.Members[0]
	f.useJoin(current, f.Size(), f.backupFlags()...)
	f.Start(t)
	f.wantWhole(t, want.Later)
	f.Kill()
	run(t, current, f.archive().command("verify", "", "--position", want.Position)...)

	// Nothing proves that one cluster has replaced the other, so a person must choose.
	_, err := f.command(current, first, "rebuild", "--on", first.Name)
	if err == nil || !strings.Contains(err.Error(), "--position "+want.Position) {
		t.Fatalf("a rebuild without a choice: %v", err)
	}
	must.Get(f.command(current, first, "rebuild", "--on", first.Name, "--position", want.Position))(t)
	first.Restart(t)
	f.rejoin(t, f.Members[1:])
	f.wantWhole(t, want.Earlier)
}
