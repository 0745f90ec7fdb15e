package releases

import (
	"errors"
	"fmt"
	"testing"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// quotasOf returns the quotas of a member as lines. user is empty without authentication.
func quotasOf(t *testing.T, m *cluster.Member, user string) (lines []string) {
	t.Helper()
	var options []client.Option
	if user != "" {
		options = append(options, client.WithCredentials(user, password))
	}
	c := must.Get(client.New([]string{m.ClientURL}, options...))(t)
	defer c.Close()
	for _, q := range must.Get(c.Quotas(t.Context()))(t) {
		lines = append(lines, fmt.Sprintf("quota %q: %d of %d keys, at most %d bytes", q.Prefix, q.Keys, q.MaxKeys, q.MaxBytes))
	}
	return lines
}

// wantQuotasToWait checks that a member of either release refuses a quota while the cluster lacks the level.
func wantQuotasToWait(t *testing.T, m *cluster.Member, c *client.Client) {
	t.Helper()
	if _, err := c.SetQuota(t.Context(), "t/", client.QuotaLimits{Keys: 1}); !errors.Is(err, errs.ErrQuotasUnsupported) {
		t.Errorf("%s: a quota: %v", m.Name, err)
	}
}
