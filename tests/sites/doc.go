// Package sites tests replicas as processes: with etcd's client, behind a slow link, and as a standby site. Its
// benchmarks measure what replicas cost the voters, and expiries and handovers with many keys that have a TTL.
// They run only with -bench:
//
//	go test ./sites -run '^$' -bench . -benchtime 1x -timeout 0
//
// A replica gets a low priority and keeps its files in memory, as if it had its own machine. The TTLs of BenchmarkExpiry
// end within one second, which counts as time for the expiries, so its ratio is a lower bound.
package sites
