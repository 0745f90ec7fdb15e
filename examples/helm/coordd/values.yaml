# docs/helm.md in the repository of coordd describes how to use these values.

image:
  # The repository is required. An empty tag stands for the release of the chart. It may end with @sha256:DIGEST.
  repository: ""
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets for the registry.
  pullSecrets: []

# Name of the StatefulSet and of the Service for clients. Empty stands for the name of the release.
fullnameOverride: ""

# Number of members: 1, 3, 5 or 7. Change it with helm upgrade, never with kubectl scale.
replicas: 3

data:
  size: 10Gi
  # Empty stands for the default class.
  storageClass: ""
  # Data directory within the volume.
  directory: data
  # Maximum size of the live data, as a number of bytes. Keep it below a third of the volume.
  quotaBytes: 2147483648
  # Annotations of the claims for data and backups. Kubernetes refuses to change them later.
  annotations: {}
  # Retain or Delete: what helm uninstall does to these claims. Stopping or removing members never deletes them.
  whenDeleted: Retain

# The Service for clients.
service:
  # Another type can open the client port to other networks, so change it only with TLS and authentication.
  type: ClusterIP
  annotations: {}

networkPolicy:
  # Only members may reach the port for members.
  enabled: true
  # Who may reach the port for clients, as items of "from". Empty stands for everybody.
  clients: []
  # Open no port to everybody. Set it if policies of your own select the members, since policies add up.
  onlyListed: false

backups:
  # Each member saves snapshots on a second volume.
  enabled: true
  interval: 6h
  keep: 8
  # The volume needs room for keep + 1 copies of the data.
  size: 20Gi
  storageClass: ""

archive:
  # s3://BUCKET/PREFIX for a continuous archive of all writes. See docs/backup.md#buckets for its parameters.
  url: ""
  # Secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Without it, the URL needs credentials=iam.
  secret: ""
  retention: 7d
  # Public keys of age for which the archive is encrypted.
  recipients: []
  # Members that have all lost their volumes begin with the newest state in the archive.
  restore: false
  # Like restore, but the members never begin empty. Set it after the first start.
  restoreRequired: false
  # Secret with the key "identity": the identity file of age, for restores from an encrypted archive.
  # The offline Job mounts it. Members do so only with restore or restoreRequired, and while rebuild is set.
  identitySecret: ""

compaction:
  # periodic or revision
  mode: periodic
  # History to keep: a duration, or a number of revisions. "0" keeps all.
  retention: 1h

# The chart needs clusterSecret, or else tls.peers together with auth or with certificates for clients.
# With true, it also runs without these, and every pod that reaches an unprotected port can read and change all data.
insecure: false

# Mutual TLS and authentication from the file of "coordd secret new", instead of tls and auth.
clusterSecret:
  # An existing Secret with that file, and its key there.
  name: ""
  key: cluster.secret
  # The DNS domain of Kubernetes, for the full names of the Services.
  clusterDomain: cluster.local
  # Further names and addresses at which clients reach the members.
  hosts: []

# Each Secret has tls.crt, tls.key and ca.crt. Without a Secret, cert-manager issues the certificate.
#
# Your own certificates need serverAuth, clientAuth and the name *.NAME-members.NAMESPACE.svc. That for clients also needs
# the names that clients call. That for peers needs a name that no other certificate matches: set peers.name to it.
# Otherwise any certificate of that authority with the wildcard passes as a member's, with all data and without a password.
tls:
  clients:
    enabled: false
    secret: ""
    # Whether clients need a certificate of the authority in ca.crt.
    requireCertificate: true
  peers:
    enabled: false
    secret: ""
    # With a Secret: a DNS name that only this certificate has. It admits a member.
    name: ""
  certManager:
    issuer: ""
    issuerKind: Issuer
    issuerGroup: cert-manager.io
    # The DNS domain of Kubernetes, for the full names of the Services.
    clusterDomain: cluster.local
    # Further names at which clients reach the members.
    dnsNames: []

auth:
  # Run "coordd auth disable" before you turn this off.
  enabled: false
  # Secret with the password of the user root, and its key there.
  secret: ""
  key: password

# These objects need the Prometheus Operator.
monitoring:
  # A PodMonitor, and alerts for pods that do not exist.
  enabled: false
  interval: 30s
  # Name of the job. Empty stands for coordd/NAMESPACE/NAME. The mixin of etcd needs a name that contains etcd.
  job: ""
  # Labels by which Prometheus selects PodMonitors and PrometheusRules.
  labels: {}
  # Text of a rule file: --set-file monitoring.rules=docs/monitoring/rules.yml
  rules: ""

# Whether Kubernetes evicts only one member at a time.
disruptionBudget: true

# required: each member needs a node of its own. preferred: members may share one.
antiAffinity: required
nodeAffinity: {}
nodeSelector: {}
tolerations: []
# A constraint without a labelSelector gets that of the members.
topologySpreadConstraints: []
priorityClassName: ""
# An existing ServiceAccount for all pods, such as one that may use the bucket.
serviceAccountName: ""

resources:
  requests: {cpu: 250m, memory: 512Mi}

podLabels: {}
podAnnotations: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

# Further flags of the members, such as --log-level=debug. They override those of the chart.
extraArgs: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

hook:
  # Time after which a Job gives up. Keep it below the --timeout of helm.
  timeoutSeconds: 280
  resources:
    requests: {cpu: 50m, memory: 64Mi}

# The order that "coordd rebuild --dry-run" or "coordd doctor" has printed, to recover or restore the cluster.
# Delete the members' pods after you set it, and clear it afterwards. See docs/helm.md#recover-or-restore-the-cluster.
rebuild: ""

# With args, all members stop, and a Job runs coordd with these arguments on the volumes of one member.
# If the last argument is "--", the Job adds the flags, variables and volumes of that member.
offline:
  member: 0
  args: []
  # Further variables and volumes of the Job, such as one with a snapshot.
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []
