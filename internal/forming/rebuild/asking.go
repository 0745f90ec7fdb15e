package rebuild

// This file asks the members that still run.

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/base/errtext"
	"github.com/coordd/coordd/internal/base/nettimeout"
	"github.com/coordd/coordd/internal/forming/ask"
)

// answerTime is the time that a member has for one answer.
const answerTime = 3 * time.Second

// askAll asks at the addresses in the settings and in the sources.
func (m *Machine) askAll(ctx context.Context, sources []*Source) ([]peer, error) {
	m.stage("asking the other members")
	urls := slices.Clone(m.PeerURLs)
	for _, s := range sources {
		urls = append(urls, s.record.Others...)
		for _, other := range slices.Concat(s.members, s.electors) {
			urls = append(urls, other.PeerURLs...)
		}
	}
	addresses := slices.Clone(m.Addresses)
	for _, url := range urls {
		if to := (ask.Address{URL: url}); !slices.Contains(addresses, to) {
			addresses = append(addresses, to)
		}
	}
	var peers []peer
	for _, a := range ask.All(ctx, 4*answerTime, addresses, m.askOne) {
		if a.Err == nil {
			a.Value.listed = slices.Contains(m.Addresses, a.To)
			peers = append(peers, a.Value)
		}
	}
	return peers, context.Cause(ctx)
}

// askOne asks at one address. It returns an error if no member with usable data runs there.
func (m *Machine) askOne(ctx context.Context, to ask.Address) (peer, error) {
	info := func(confirmed bool) (*peerpb.InfoResponse, error) {
		ctx, cancel := nettimeout.WithTimeout(ctx, answerTime)
		defer cancel()
		return m.Network.Info(ctx, to, &peerpb.InfoRequest{Confirmed: confirmed})
	}
	limited, cancel := nettimeout.WithTimeout(ctx, answerTime)
	defer cancel()
	if m.Listens != nil && !m.Listens(limited, to) {
		return peer{}, fmt.Errorf("nothing listens at %s", to.URL)
	}
	peerInfo, err := info(false)
	if err != nil {
		if m.Listens == nil {
			return peer{}, err
		}
		lacks, wal := m.lacksData(ctx, to)
		if wal != nil {
			return peer{url: to.URL, peerInfo: wal, damaged: true}, nil
		}
		if lacks {
			return peer{}, err
		}
		return peer{url: to.URL, unclear: status.Convert(err).Message()}, nil
	}
	if peerInfo.Leader != 0 && !peerInfo.Aside {
		if confirmed, err := info(true); err == nil {
			return peer{url: to.URL, peerInfo: confirmed, serves: true}, nil
		}
	}
	return peer{url: to.URL, peerInfo: peerInfo}, nil
}

// lacksData reports whether the process at an address waits without data, or with damaged ones. If its WAL is
// intact, wal describes the end of that.
func (m *Machine) lacksData(ctx context.Context, to ask.Address) (lacks bool, wal *peerpb.InfoResponse) {
	ctx, cancel := nettimeout.WithTimeout(ctx, answerTime)
	defer cancel()
	answer, err := m.Network.Found(ctx, to, &peerpb.FoundRequest{})
	for _, detail := range status.Convert(err).Details() {
		if wal, ok := detail.(*peerpb.InfoResponse); ok {
			return true, wal
		}
	}
	return err == nil && answer.ClusterId == 0 || errtext.WaitsForArchive(err) || errtext.WaitsWithDamage(err), nil
}
