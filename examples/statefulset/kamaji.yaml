# Values that put coordd into the chart kamaji-etcd. See README.md.
#
# If Kamaji's own chart has installed that chart, put them below the key kamaji-etcd.
# Leave jobs.etcd as it is: that Job needs a shell, which coordd's image lacks.
image: {repository: YOUR_REGISTRY/coordd, tag: YOUR_TAG}
