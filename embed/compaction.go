package embed

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/coordd/coordd/internal/base/spelling"
	"github.com/coordd/coordd/server/retention"
)

// maxHours is the largest number of hours in a time.Duration.
const maxHours = uint64((1<<63 - 1) / time.Hour)

// autoCompaction returns the policy of automatic compaction, or an error if its settings are not
// valid. A value that etcd accepts has the same meaning.
func (c *Config) autoCompaction() (retention.Policy, error) {
	value := strings.TrimPrefix(c.AutoCompactionRetention, "+")
	invalid := func(expected string) (retention.Policy, error) {
		return retention.Policy{}, fmt.Errorf("error parsing CompactionRetention: --auto-compaction-retention is %q: set it to a number of %s",
			value, expected)
	}
	switch c.AutoCompactionMode {
	case "periodic":
		if hours, err := strconv.ParseUint(value, 10, 64); err == nil && hours <= maxHours {
			return retention.Policy{Period: time.Duration(hours) * time.Hour}, nil
		}
		d, err := spelling.Duration(value)
		if err != nil || d < 0 {
			return invalid("hours or a duration such as 30m")
		}
		return retention.Policy{Period: d}, nil
	case "revision":
		revisions, err := strconv.ParseUint(value, 10, 63)
		if err != nil {
			return invalid("revisions")
		}
		return retention.Policy{Revisions: int64(revisions)}, nil
	}
	return retention.Policy{}, fmt.Errorf("unknown auto-compaction-mode %q: set --auto-compaction-mode to periodic or revision",
		c.AutoCompactionMode)
}
