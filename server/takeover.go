package server

import (
	"errors"
	"fmt"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/standing"
	"github.com/coordd/coordd/peer"
)

// noteEtcd records the answer of a member, and returns its error for package standing. A member of etcd is silent while
// coordd replaces it, and still has its data then.
func (p *place) noteEtcd(id uint64, c *peerpb.InfoResponse, err error) error {
	switch {
	case id == 0:
	case errors.Is(err, peer.ErrEtcd) || len(c.GetTakeover()) > 0:
		p.ofEtcd.Store(id, true)
	case err == nil:
		p.ofEtcd.Delete(id)
	}
	if _, found := p.ofEtcd.Load(id); found && err != nil {
		return fmt.Errorf("%w: %w", standing.ErrEtcd, err)
	}
	return err
}
