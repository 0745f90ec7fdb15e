// Package takeover tests that members continue on the data directories of etcd 3.5 to 3.7. It runs the programs of
// etcd, see internal/test/testenv.
package takeover
