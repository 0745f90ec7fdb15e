// Package helm tests the chart in examples/helm/coordd, and the commands in docs/helm.md.
//
// Helm works against a real API server and real controllers. The type kubelet runs the containers of
// their pods as processes.
//
// The tests need Helm and Kubernetes, which .ci/programs installs. Without them the tests are
// skipped, unless COORDD_TEST_CLIENTS is "required".
package helm
