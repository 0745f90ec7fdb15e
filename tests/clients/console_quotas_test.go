package clients

import (
	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/tests/cluster"
)

// The overview shows a quota with its prefix as text, and its finding.
func consoleQuotas(s *store, b *tab) {
	quotas, prefix := services.NewQuotasClient(s.ActiveConnection()), []byte("/<b>shop/")
	cluster.Eventually(s.t, limit, func() error {
		_, err := quotas.Set(s.ctx(), &coorddpb.SetQuotaRequest{Prefix: prefix, MaxKeys: 1, MaxBytes: 1 << 20})
		return err
	})
	s.put("/<b>shop/color", "blue")
	b.see("[aria-label=Quotas] tr", "/<b>shop/", "1 of 1", "of 1")
	b.see(".finding", "/<b>shop/ has 1 of 1 keys")
	b.screenshot("quotas")
	if _, err := quotas.Delete(s.ctx(), &coorddpb.DeleteQuotaRequest{Prefix: prefix}); err != nil {
		s.t.Fatal(err)
	}
	b.count("[aria-label=Quotas]", 0)
}
