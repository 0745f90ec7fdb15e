package server

import (
	"path/filepath"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/server/health"
)

// beginRun records that this member runs, and adds its earlier crashes to its reports.
func (n *Node) beginRun() *health.Runs {
	runs := health.BeginRun(filepath.Join(n.cfg.dir().Member(), layout.Runs), n.lg)
	n.AddToReports(func(r *coorddpb.MemberReport) { r.Crashes = runs.Crashes() })
	return runs
}
