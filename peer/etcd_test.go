package peer

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/coordd/coordd/api/peerpb"
)

func TestCallsNameEtcd(t *testing.T) {
	for _, etcd := range []bool{true, false} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if etcd && r.URL.Path == "/members" {
				w.Header().Set("X-Etcd-Cluster-ID", "c1")
			} else {
				http.NotFound(w, r)
			}
		}))
		t.Cleanup(s.Close)
		_, info := FetchInfo(t.Context(), s.URL, &peerpb.InfoRequest{}, Dialing{})
		_, found := new(Questions).Found(t.Context(), s.URL, &peerpb.FoundRequest{}, Dialing{})
		_, takeover := new(Takeover).Info(t.Context(), s.URL)
		_, stream := new(Transport).open(t.Context(), s.URL, 2)
		for i, err := range []error{info, found, takeover, stream} {
			if err == nil || errors.Is(err, ErrEtcd) != etcd {
				t.Errorf("call %d, etcd %t: %v", i, etcd, err)
			}
		}
	}
}
