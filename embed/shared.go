package embed

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/coordd/coordd/api/coorddpb"
)

// shared marks a setting that should be equal on all voters, so that doctor compares it. The effect is a
// sentence about a difference. The value is in the reports of the member, so it must not be secret.
func (s *setting) shared(effect string) *setting {
	s.differs = effect
	return s
}

// sharedSettings returns the values of these settings. Spellings with the same effect have the same value.
func (c *Config) sharedSettings() (list []*coorddpb.Setting) {
	for _, s := range settings(c) {
		// A missing archive is a finding of its own.
		if s.differs == "" || strings.HasPrefix(s.flag, "backup-") && c.Archive.URL == "" {
			continue
		}
		value := s.value.String()
		switch s.flag {
		case "quota-backend-bytes":
			value = fmt.Sprint(max(cmp.Or(c.QuotaBytes, 2<<30), -1))
		case "auth-token": // the paths of keys may differ
			kind, _, _ := strings.Cut(value, ",")
			value = cmp.Or(kind, "none")
		case "backup-restore":
			value = fmt.Sprint(c.Archive.Restore || c.Archive.RestoreRequired)
		case "auto-compaction-retention":
			policy, _ := c.autoCompaction() // Validate has checked it
			if value = policy.Period.String(); policy.Revisions > 0 {
				value = fmt.Sprint(policy.Revisions, " revisions")
			}
		}
		list = append(list, &coorddpb.Setting{Flag: s.flag, Value: value, Effect: s.differs})
	}
	return list
}
