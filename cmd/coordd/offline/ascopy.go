package offline

// This file has the texts about --as-copy that rebuild, rejoin and the restores share.

import (
	"github.com/spf13/cobra"

	"github.com/coordd/coordd/cluster/splitbrain"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/recovery/rebuild"
)

const asCopyUsage = "make a cluster for staging or tests, which runs beside that of the backup and does not replace it"

// bothWays follows each restore without --as-copy. These commands ask nobody whether the source still serves.
const bothWays = "Note: the new cluster replaces that of the backup. If that one still serves, stop it first. " +
	"For a copy for tests, restore with --as-copy instead."

// sourceURLsOf returns the addresses of the source if the rebuilt member belongs to a copy.
func sourceURLsOf(m rebuild.Machine) []string {
	record, _ := splitbrain.Recall(vfs.OS(), m.Dir.Member()) // the start of the member reports an error
	return record.Predecessor.GetCopyOf().GetPeerUrls()
}

// warnOfSourceInSettings warns if the settings of a copy's member lead to one of the addresses of its source.
func warnOfSourceInSettings(cmd *cobra.Command, m rebuild.Machine, sourceURLs []string) {
	for _, to := range m.Addresses {
		if splitbrain.SharesHost(sourceURLs, to.URL) {
			cli.Note(cmd, "Warning: the settings of this member list %s, an address of the copied cluster. "+
				"Remove it from --join or --initial-cluster, or this member could join that cluster after a lost disk.",
				to.URL)
			return
		}
	}
}
