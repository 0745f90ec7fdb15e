// Package sites tests replicas as processes: with etcd's client, behind a slow link, and as a standby site. Its
// benchmarks measure what replicas cost the voters, and expiries and handovers with many keys that have a TTL.
// They run only with -bench:
//
//	go test ./sites -run '^$' -bench . -benchtime 1x -timeout 0
package sites
