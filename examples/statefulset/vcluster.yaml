# Values that put coordd into vcluster's chart. See README.md.
#
# They apply to the deployed etcd. The embedded etcd is a part of vcluster's program, and cannot be replaced.
# The chart's startup probe restarts a member that is not ready after four minutes, and the conversion then begins
# again. With gigabytes of data, first raise the probe's failureThreshold in a copy of the chart.
# If controlPlane.advanced.defaultImageRegistry is set, it overrides the registry below: push the image there.
controlPlane:
  backingStore:
    etcd:
      deploy:
        statefulSet:
          image: {registry: YOUR_REGISTRY, repository: coordd, tag: YOUR_TAG}
