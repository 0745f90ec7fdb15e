package rebuild

import (
	"context"

	"github.com/coordd/coordd/cluster/lineage"
)

// ProfileOfSnapshot describes a snapshot file in keys and times, as far as it can be read.
func ProfileOfSnapshot(ctx context.Context, path string) lineage.Profile {
	return readFile(ctx, path, path).Profile()
}
