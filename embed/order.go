package embed

import (
	"github.com/coordd/coordd/internal/forming/order"
	"github.com/coordd/coordd/internal/forming/rebuild"
)

// checkOrder checks Config.Rebuild.
func (c *Config) checkOrder() remarks {
	o, err := order.Parse(c.Rebuild)
	if o != nil {
		_, err = rebuild.OptionsOf(o)
	}
	switch {
	case err != nil:
		return refuse("--rebuild", "--rebuild: %w", err)
	case o != nil && c.ForceNewCluster:
		return refuse("--rebuild", "--rebuild and --force-new-cluster would each make a new cluster: omit one of them")
	}
	return nil
}
