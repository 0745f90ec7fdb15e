# Each shape has its image where the real chart has it. The tag is a release of package testenv.
image: {repository: example/etcd, tag: "3.5"}
controlPlane: {backingStore: {etcd: {deploy: {statefulSet: {image: {registry: example, repository: etcd, tag: "3.6"}}}}}}
etcd:
  image: {registry: example, repository: etcd, tag: "3.6"}
  podSecurityContext: {enabled: true, fsGroup: 1001}
  preUpgradeJob: {enabled: true}
