// Package kubestorage runs Kubernetes' own storage tests against real members.
//
// The package k8s.io/apiserver/pkg/storage/testing exports these tests as functions. TestStorage calls each of
// them with Kubernetes' real store for etcd, on a new cluster of one member and on a new cluster of three. The
// client of three members spreads its requests over all of them, as an API server does. Some functions run again
// with Kubernetes' watch cache in front of the store, or with the feature gate EtcdRangeStream turned off.
//
// Every exported test function can be called from outside of Kubernetes, and is called. The three benchmarks
// RunBenchmarkStoreList, RunBenchmarkStoreStats and RunBenchmarkWriteThroughput are left out, because they only
// measure speed. TestNoFunctionIsForgotten fails if a later release of the dependency adds a function. The tests
// that exist only in Kubernetes' _test.go files cannot be imported, and are not part of this suite.
//
// Three time limits of the tests are relaxed for busy machines; see busy_test.go. The tests of paged lists check how
// many values the store reads, but not how many requests it sends.
//
// If the environment variable COORDD_TEST_ETCD names a release, such as 3.7, the members are etcd. A test that
// fails with both servers points to the adapters in this package, not to coordd.
//
// To test a later Kubernetes, raise all k8s.io modules in go.mod to the same release. Some time limits of a few seconds
// remain in the tests, so run nothing beside them.
//
// This package is a module of its own, because its dependencies take minutes to compile.
package kubestorage
