package rebuild

import (
	"context"

	"github.com/coordd/coordd/internal/forming/lineage"
)

// ProfileOfSnapshot describes a snapshot file in keys and times, as far as it can be read.
func ProfileOfSnapshot(ctx context.Context, path string) lineage.Profile {
	return readFile(ctx, path, path).Profile()
}
