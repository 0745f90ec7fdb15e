package boot

import (
	"fmt"
	"slices"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/disk/fstab"
	"github.com/coordd/coordd/internal/forming/takeover"
)

// Facts are the files of a data directory that decide how a member starts.
type Facts struct {
	WAL      bool // a WAL of coordd
	EtcdWAL  bool // a WAL of etcd
	Takeover bool // the record of an incomplete takeover from etcd
	Forced   bool // see forcedFile
	Return   bool // see returnFile
}

// Inspect returns the facts of a data directory, which may be missing. It returns an error if it
// cannot tell whether a file exists, as when a volume in /etc/fstab is not mounted.
func Inspect(d datadir.Dir) (f Facts, err error) {
	if err := fstab.Check(d.Root, d.Snap(), d.WALDir()); err != nil {
		return Facts{}, err
	}
	if f.Takeover, f.EtcdWAL, err = takeover.Traces(d); err != nil {
		return Facts{}, err
	}
	if f.WAL, err = d.HasWAL(); err != nil {
		return Facts{}, err
	}
	names, err := d.List(d.Member())
	if err != nil {
		return Facts{}, err
	}
	f.Forced = slices.Contains(names, forcedFile)
	f.Return = slices.Contains(names, returnFile)
	return f, nil
}

// Action is how a start gets its member.
type Action string

// The actions.
const (
	reopen   Action = "reopen"    // open the member in the directory
	takeOver Action = "take over" // convert the member of etcd, and open the result
	found    Action = "found"     // create a founder of the cluster in Config.InitialCluster
	form     Action = "form"      // find or found a cluster at the addresses in Config.Join
	join     Action = "join"      // create a member that was added to a running cluster
)

// Force is what a start does about Config.ForceNewCluster when the member is open.
type Force string

// The values of Force. The zero value is for a start that has nothing to do.
const (
	forceNow    Force = "now"    // turn the member into a cluster of its own
	forceIgnore Force = "ignore" // the flag has had its effect in an earlier start
	forceRearm  Force = "rearm"  // the flag is gone, so it may have an effect again
)

// Plan is what a start does.
type Plan struct {
	Action Action
	Force  Force
}

// Choose returns the plan for a directory with the given facts.
func Choose(f Facts, cfg Config) (p Plan, err error) {
	switch {
	case f.Takeover, f.EtcdWAL && !f.WAL: // a takeover creates the WAL before it removes its record
		p.Action = takeOver
	case f.WAL, f.Return:
		p.Action = reopen
	case cfg.ForceNewCluster:
		return Plan{}, fmt.Errorf("data directory %s contains no member that --force-new-cluster (Config.ForceNewCluster) could turn into a new cluster; correct --data-dir, or start without this flag", cfg.Dir.Root)
	case len(cfg.Join) > 0:
		p.Action = form
	case cfg.NewCluster:
		p.Action = found
	default:
		p.Action = join
	}
	switch {
	case cfg.ForceNewCluster && f.Forced:
		p.Force = forceIgnore
	case cfg.ForceNewCluster:
		p.Force = forceNow
	case f.Forced:
		p.Force = forceRearm
	}
	return p, nil
}
