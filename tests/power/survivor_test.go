package power

import (
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// serviceUser owns the files of a survivor, while root runs the commands.
const serviceUser = 4711

// survivor is a stopped machine of a lost cluster, on which an operator runs rebuild or rejoin.
type survivor struct {
	*machine
	drill   *drill
	command string
	// dirs has the data directory, and any separate one of the WAL. Each is on the disk with the same index.
	dirs  []string
	disks []disk
	// old has the checksums of the files in each of the homes, before the command.
	old []map[string]uint32
}

// newSurvivor kills a cluster of two members. For rejoin, it rebuilds and starts the other one.
func newSurvivor(t *testing.T, fs fileSystem, command string, separateWAL bool) *survivor {
	d := new(drill)
	for _, name := range []string{"m1", "m2"} {
		m := cluster.NewMember(t, name)
		d.machines = append(d.machines, &machine{Member: m, client: connect(t, m.ClientURL)})
	}
	s := &survivor{machine: d.machines[0], drill: d, command: command}
	other := d.machines[1]
	flags := []string{d.initialCluster()}
	other.Use(cluster.Program(t), flags...)
	s.Dir = s.addDisk(t, fs)
	if separateWAL {
		flags = append(flags, "--wal-dir", s.addDisk(t, fs))
	}
	s.Use(cluster.Program(t), flags...)
	d.start(t)
	must.OK(t, d.ready(t.Context()))
	stop := d.load(t)
	d.awaitWrites(t, 50)
	stop()
	must.OK(t, d.verify(t.Context()))
	kill(d.machines)
	if command == "rejoin" {
		must.OK(t, system(cluster.Program(t), other.commandLine("rebuild")...))
		other.Restart(t)
	} else {
		d.machines = d.machines[:1]
	}
	s.save(t)
	return s
}

// addDisk returns a missing directory on a new disk.
func (s *survivor) addDisk(t *testing.T, fs fileSystem) string {
	d := newDisk(t, fs)
	dir := filepath.Join(d.dir, "coordd")
	s.disks = append(s.disks, d)
	s.dirs = append(s.dirs, dir)
	return dir
}

// commandLine returns the arguments of rebuild or rejoin for a machine.
func (m *machine) commandLine(command string) []string {
	args := []string{command, "--yes"}
	if command == "rebuild" {
		args = append(args, "--on", m.Name)
	}
	return slices.Concat(args, []string{"--"}, m.Args())
}

// homes returns the directories in which a start looks for files.
func (s *survivor) homes() []string {
	return append([]string{filepath.Join(s.Dir, "member")}, s.dirs[1:]...)
}

// save gives the files to the service user, and copies them for reset. With a separate WAL, the data directory itself
// remains root's, like a mount point.
func (s *survivor) save(t *testing.T) {
	if len(s.dirs) == 1 {
		must.OK(t, os.Chown(s.Dir, serviceUser, serviceUser))
	}
	for i, home := range s.homes() {
		walk(t, home, func(path string, _ fs.FileInfo) { must.OK(t, os.Chown(path, serviceUser, serviceUser)) })
		s.old = append(s.old, checksums(t, home))
		must.OK(t, system("cp", "-a", s.dirs[i], s.dirs[i]+".saved"))
	}
}

// reset durably returns to the files before the command.
func (s *survivor) reset(t *testing.T) {
	for i, dir := range s.dirs {
		must.OK(t, os.RemoveAll(dir), system("cp", "-a", dir+".saved", dir), s.disks[i].flush())
	}
}

func walk(t *testing.T, dir string, visit func(path string, info fs.FileInfo)) {
	must.OK(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil {
			visit(path, info)
		}
		return err
	}))
}

// checksums returns those of the files below a directory, without the staged and the kept ones in it.
func checksums(t *testing.T, dir string) map[string]uint32 {
	sums := map[string]uint32{}
	walk(t, dir, func(path string, info fs.FileInfo) {
		if name := strings.TrimPrefix(path, dir); !info.IsDir() && !strings.HasPrefix(name, "/member.") {
			sums[name] = crc32.ChecksumIEEE(must.Get(os.ReadFile(path))(t))
		}
	})
	return sums
}

// The states in which a start can find a survivor.
const (
	untouched = "old member"
	moving    = "refusal"
	replaced  = "new member"
)

// state returns what a start finds. It fails the test if that is a mixture of old and new files.
func (s *survivor) state(t *testing.T) string {
	if _, err := os.Stat(s.homes()[0]); err != nil {
		if r := cluster.Run(t, limit, s.Args()...); r.Code == 0 || !strings.Contains(r.Stderr, "repeat that command") {
			t.Fatalf("a start during the move: %+v", r)
		}
		return moving
	}
	var same int
	for i, home := range s.homes() {
		if maps.Equal(checksums(t, home), s.old[i]) {
			same++
		}
	}
	if same == len(s.old) {
		return untouched
	}
	for i, dir := range s.dirs {
		kept := must.Get(filepath.Glob(filepath.Join(dir, "member.before-*")))(t)
		if same > 0 || len(kept) != 1 || !maps.Equal(checksums(t, kept[0]), s.old[i]) {
			t.Fatalf("the old files are not kept, or not exactly once: %s has %q", dir, namesIn(dir))
		}
	}
	return replaced
}

// checkFinished checks that the new files are in place, belong to the service user, and have no leftovers beside them.
func (s *survivor) checkFinished(t *testing.T) {
	if state := s.state(t); state != replaced {
		t.Fatalf("after the command, a start finds the %s", state)
	}
	for _, dir := range s.dirs {
		walk(t, dir, func(path string, info fs.FileInfo) {
			if uid := info.Sys().(*syscall.Stat_t).Uid; uid != serviceUser && path != s.Dir || info.Name() == "member.new" {
				t.Fatalf("%s of user %d is left", path, uid)
			}
		})
	}
}

// checkServes starts the member, and checks that it has all acknowledged writes.
func (s *survivor) checkServes(t *testing.T) {
	defer s.Kill()
	s.Restart(t)
	must.OK(t, s.drill.verify(t.Context()))
}
