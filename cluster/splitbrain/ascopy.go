package splitbrain

// This file has what concerns a cluster that was made with --as-copy. It is unrelated to copies.go, which is about
// cloned directories.

import (
	"cmp"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/vfs"
)

// PlanCopy replaces the record in dir, so that the cluster which [Begin] begins there is a copy. replaced are the
// members of the cluster whose place the copy takes, if any. sourceURLs are addresses of the source that its data may
// lack.
func PlanCopy(files vfs.FS, dir string, replaced []*member.Member, sourceURLs []string) error {
	p := &peerpb.Predecessor{
		Members: formerMembers(replaced, true),
		CopyOf:  &peerpb.CopySource{PeerUrls: sourceURLs},
	}
	return store(files, dir, record{Predecessor: p})
}

// FillAsCopy returns a datadir.New.Fill that calls PlanCopy for a copy that replaces no cluster, and then fill.
func FillAsCopy(fill func(path string) error) func(path string) error {
	return func(path string) error {
		// The data file lies in a folder of the member's directory.
		if err := PlanCopy(vfs.OS(), filepath.Dir(filepath.Dir(path)), nil, nil); err != nil {
			return err
		}
		return fill(path)
	}
}

// KeepCopy notes in the record of [Begin] that the new cluster continues a copy of source.
func KeepCopy(files vfs.FS, dir string, source *peerpb.CopySource) error {
	return amend(files, dir, func(p *peerpb.Predecessor) { p.CopyOf = source })
}

// PlanJoin replaces the record in dir before [Begin] is called for a member without data. p is the predecessor of the
// cluster that it joins, or nil. It is stored only for a copy, whose member must not ask the source or show it a
// claim even once. Other members learn their predecessor in their rounds.
func PlanJoin(files vfs.FS, dir string, p *peerpb.Predecessor) error {
	if p.GetCopyOf() == nil {
		return remove(files, dir)
	}
	return store(files, dir, record{Predecessor: p})
}

// plannedCopy reports whether the record is that of PlanCopy or PlanJoin. An interrupted start may have completed it
// already.
func (r record) plannedCopy() bool { return r.Predecessor.GetCopyOf() != nil && r.Self.Member == 0 }

// completeSource adds what the data of a copy show of its source. own has the addresses of the copy.
func completeSource(source *peerpb.CopySource, origin uint64, members []*member.Member, own []string) {
	source.Origin = cmp.Or(source.Origin, origin)
	for _, m := range members {
		source.PeerUrls = append(source.PeerUrls, m.PeerURLs...)
	}
	urls := slices.DeleteFunc(source.PeerUrls, func(url string) bool { return SharesHost(own, url) })
	source.PeerUrls = slices.Compact(slices.Sorted(slices.Values(urls)))
}

// BelongsToSource reports whether a peer info is that of a copy, and url an address of its source. An address that
// staging has taken over does not count.
func BelongsToSource(c *peerpb.InfoResponse, url string) bool {
	has := func(m *rpcpb.Member) bool { return SharesHost(m.GetPeerURLs(), url) }
	return SharesHost(c.Predecessor.GetCopyOf().GetPeerUrls(), url) &&
		!slices.ContainsFunc(slices.Concat(c.Members, c.Predecessor.GetMembers()), has)
}

// nameOf returns the name of a member in a peer info. In a copy, a member of release 0.9.0 adds a suffix to its own.
func nameOf(m *rpcpb.Member) string { return strings.TrimSuffix(m.GetName(), " (copy)") }

// SharesHost reports whether one of urls has the host and the port of one of others. The scheme does not count,
// because it changes when a cluster gets a secret.
func SharesHost(urls []string, others ...string) bool {
	hostOf := func(text string) string {
		if u, err := url.Parse(text); err == nil && u.Host != "" {
			return u.Host + u.Path
		}
		return text
	}
	return slices.ContainsFunc(urls, func(a string) bool {
		return slices.ContainsFunc(others, func(b string) bool { return hostOf(a) == hostOf(b) })
	})
}
