package releases

import (
	"errors"
	"testing"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/tests/cluster"
)

// wantQuotasToWait checks that a member of either release refuses a quota while the cluster lacks the level.
func wantQuotasToWait(t *testing.T, m *cluster.Member, c *client.Client) {
	t.Helper()
	if _, err := c.SetQuota(t.Context(), "t/", client.QuotaLimits{Keys: 1}); !errors.Is(err, errs.ErrQuotasUnsupported) {
		t.Errorf("%s: a quota: %v", m.Name, err)
	}
}
