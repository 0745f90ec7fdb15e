// Package discovery finds the members of a cluster, with the SRV records of a DNS domain or with the help
// of another cluster. The names of records and keys are those of etcd.
//
//	_etcd-client-ssl._tcp.example.com   client URLs with https
//	_etcd-client._tcp.example.com       client URLs with http
//	_etcd-server-ssl._tcp.example.com   peer URLs with https
//	_etcd-server._tcp.example.com       peer URLs with http
//
//	/_etcd/registry/TOKEN/_config/size  number of members of the new cluster
//	/_etcd/registry/TOKEN/members/ID    name=url,name=url of a member
//
// The package has no goroutines and no locks.
package discovery

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// Resolver resolves DNS names. *net.Resolver implements it.
type Resolver interface {
	LookupSRV(ctx context.Context, service, proto, name string) (cname string, records []*net.SRV, err error)
	LookupHost(ctx context.Context, host string) (addresses []string, err error)
}

// Endpoints returns the client URLs in the SRV records of a domain. suffix is appended to the names of
// the services if it is not empty. Without insecure, records for http are ignored.
func Endpoints(ctx context.Context, r Resolver, domain, suffix string, insecure bool) ([]string, error) {
	return lookup(ctx, r, "etcd-client", domain, suffix, insecure)
}

// Members returns the founding members of a cluster, in the form name=url,name=url, from the SRV records of
// a domain. The member name has the given peer URLs. Their hosts may differ from those in the records if
// they have the same addresses. So Members also returns the URLs of this member as they are in the records.
func Members(ctx context.Context, r Resolver, domain, suffix, name string, peerURLs []string) (cluster string, self []string, err error) {
	urls, err := lookup(ctx, r, "etcd-server", domain, suffix, true)
	if err != nil {
		return "", nil, err
	}
	var members []string
	for _, record := range urls {
		owner := strings.TrimPrefix(strings.TrimPrefix(record, "https://"), "http://")
		if slices.ContainsFunc(peerURLs, func(own string) bool { return same(ctx, r, own, record) }) {
			owner = name
			self = append(self, record)
		}
		members = append(members, owner+"="+record)
	}
	if self == nil {
		return "", nil, fmt.Errorf("the SRV records of %s contain %s, but no address of this member, %s: add it to them, or correct the peer URLs",
			domain, strings.Join(urls, ","), strings.Join(peerURLs, ","))
	}
	return strings.Join(members, ","), self, nil
}

// lookup returns the URLs in the SRV records of a service, sorted.
func lookup(ctx context.Context, r Resolver, service, domain, suffix string, insecure bool) (urls []string, err error) {
	if suffix != "" {
		suffix = "-" + suffix
	}
	secure := map[string]bool{} // hosts with TLS
	names := []string{service + "-ssl" + suffix}
	if insecure {
		names = append(names, service+suffix)
	}
	for i, name := range names {
		_, records, failed := r.LookupSRV(ctx, name, "tcp", domain)
		if lookup, ok := errors.AsType[*net.DNSError](failed); failed != nil && (!ok || !lookup.IsNotFound) {
			err = errors.Join(err, failed)
		}
		for _, record := range records {
			host := net.JoinHostPort(strings.TrimSuffix(record.Target, "."), strconv.Itoa(int(record.Port)))
			switch {
			case i == 0:
				secure[host] = true
				urls = append(urls, "https://"+host)
			case !secure[host]:
				urls = append(urls, "http://"+host)
			}
		}
	}
	if err != nil { // a partial list would make a wrong cluster
		return nil, fmt.Errorf("cannot read the SRV records of %s: %w", domain, err)
	}
	if urls == nil {
		return nil, fmt.Errorf("there are no SRV records _%s._tcp.%s: create them, or correct the domain", strings.Join(names, "._tcp."+domain+" or _"), domain)
	}
	slices.Sort(urls)
	return slices.Compact(urls), nil
}

// same reports whether two URLs have the same scheme and port, and the same host or a common address.
func same(ctx context.Context, r Resolver, a, b string) bool {
	if a == b {
		return true
	}
	x, errX := url.Parse(a)
	y, errY := url.Parse(b)
	if errX != nil || errY != nil || x.Scheme != y.Scheme || x.Port() != y.Port() {
		return false
	}
	if strings.EqualFold(x.Hostname(), y.Hostname()) {
		return true
	}
	ofX, errX := r.LookupHost(ctx, x.Hostname())
	ofY, errY := r.LookupHost(ctx, y.Hostname())
	return errX == nil && errY == nil && slices.ContainsFunc(ofX, func(address string) bool { return slices.Contains(ofY, address) })
}
