// Package helm tests the chart in examples/helm/coordd, and the commands in docs/helm.md and in its README.
//
// Helm works against a real API server and real controllers. The type kubelet runs the containers of
// their pods as processes, with their arguments, variables and probes. It maps names and paths to
// loopback and temporary directories. The tests imitate kubectl and cert-manager.
//
// The steps for StatefulSets in docs/migration.md run with the real kubectl and etcd. The chart in testdata
// imitates the commands, variables, probes and update policies of other projects' charts, but not their scripts and
// hooks.
// By default, only the shape of APISIX's chart runs. This adds those of Kamaji and vcluster:
//
//	go test ./helm -shapes
//
// One story upgrades from the chart of the last release. Its pods run the current program, unless you pass that of the
// last release in -earlier.
//
// These have not run: the image in a pod, the scheduler and evictions, DNS and Services, real volumes
// with their owners, cert-manager, the Prometheus Operator, and other releases of Kubernetes than 1.34.
// The objects for the two operators are not checked against their schemas.
//
// The tests need Helm and Kubernetes, which .ci/programs installs. Without them the tests are
// skipped, unless COORDD_TEST_CLIENTS is "required".
package helm
