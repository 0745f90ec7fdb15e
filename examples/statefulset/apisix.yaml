# Values that put coordd into APISIX's chart, which includes Bitnami's chart of etcd.
# Read README.md first: the release needs another upgrade before this one.
# For Bitnami's chart alone, move the keys below etcd to the top.
#
# coordd's image has no shell, and none of Bitnami's scripts. So the chart no longer adds, removes or replaces members
# (docs/members.md), and saves no snapshots (docs/backup.md). With a mounted configuration, set ETCD_CONFIG_FILE in
# extraEnvVars.
global:
  # The chart refuses other images than Bitnami's without this.
  security: {allowInsecureImages: true}
etcd:
  image: {registry: YOUR_REGISTRY, repository: coordd, tag: YOUR_TAG}
  # Bitnami's image runs as user 1001, and coordd's as root. APISIX's chart leaves that choice to the image, so this
  # line keeps the user. Remove it if your values or your platform, such as OpenShift, set another user for the pods.
  podSecurityContext: {enabled: true, runAsUser: 1001}
  # The Job and the default probes run scripts.
  preUpgradeJob: {enabled: false}
  startupProbe: {enabled: false}
  # If clients use TLS, set metrics.useSeparateEndpoint, and probe the port "metrics".
  customLivenessProbe: {httpGet: {path: /livez, port: client}, timeoutSeconds: 5}
  customReadinessProbe: {httpGet: {path: /readyz, port: client}, timeoutSeconds: 5}
