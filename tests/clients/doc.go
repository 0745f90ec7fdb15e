// Package clients tests coordd with clients that others wrote: etcdctl, the package etcd3 for Node.js,
// etcd3gw for Python, a Kubernetes control plane, and Patroni, which keeps one PostgreSQL server of
// a group writable. They also use the console in Chromium.
//
// The tests need Debian packages, an npm package, etcd and Kubernetes, which .ci/run installs.
// Without them the tests are skipped, unless COORDD_TEST_CLIENTS is "required".
package clients
