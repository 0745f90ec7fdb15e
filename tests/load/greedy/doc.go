// Package greedy measures what greedy clients do to the other clients of a cluster.
//
// The test starts three members. Greedy clients in a process of their own put a load on them, while
// other clients put keys, read a range, and keep a lease of 5 s alive. The test prints the latency
// of the puts without and with the load, the memory of the largest member, and whether the lease was
// lost or the leader has changed.
//
//	go test ./load/greedy -v -measure -run /reads -conns 200 -mib 50
//
// TestGreedyTenant has one tenant with 100,000 keys, who repeats each costly request. It fails if a put of
// another tenant takes a second, or if that tenant loses its lease.
//
//	go test ./load/greedy -v -measure -run Tenant
//
// The other loads are in loads_test.go. The environment variable COORDD_BINARY selects another program, such as
// an older build. The flag -memory ends the run before a member uses up the memory of the machine.
package greedy
