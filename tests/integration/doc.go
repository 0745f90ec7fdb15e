// Package integration tests coordd as its users see it: as processes and embedded in the test, with
// etcd's official client and with package client. Both clients are linked into the test binary.
//
// Most cases of behaviour_test.go run on both kinds of clusters. The other tests need processes.
// They cover kills and pauses (faults_test.go), malicious requests (requests_test.go), starts
// that must fail (start_test.go, disk_test.go), and the proxy. The cases expect what the API promises.
// Many exist because a user of a similar store once observed something else.
package integration
