package server

import (
	"path/filepath"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/internal/disk/layout"
	"github.com/coordd/coordd/server/internal/observe/report"
)

// beginRun records that this member runs, and adds its earlier crashes to its reports.
func (n *Node) beginRun() *report.Runs {
	runs := report.BeginRun(filepath.Join(n.cfg.dir().Member(), layout.Runs), n.lg)
	n.AddToReports(func(r *coorddpb.MemberReport) { r.Crashes = runs.Crashes() })
	return runs
}
