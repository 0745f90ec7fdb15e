// Package conformance contains tests of etcd's v3 API and of etcd's flags, with one package for each
// area. They treat the server as a black box: package target starts it as a process, and the tests
// use only etcd's client, plain gRPC and HTTP.
//
// So the same tests also run against etcd, which shows that they expect what etcd does. A test of
// a deliberate difference names it with target.SkipEtcd.
//
//	make conformance            test coordd
//	make conformance ETCD=3.7   test etcd, as installed by .ci/programs
package conformance
