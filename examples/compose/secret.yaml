# With SECURITY=secret, the members of compose.yaml have a cluster secret, and so mutual TLS and authentication.
# docs/install.md has the commands that make the secret.

x-secure: &secure
  environment:
    # Commands in the container, such as the health check, use it too.
    COORDD_SECRET_FILE: /etc/coordd/cluster.secret
    COORDD_LISTEN_PEER_URLS: https://0.0.0.0:2380
    COORDD_LISTEN_CLIENT_URLS: https://0.0.0.0:2379
    # For Prometheus. This port has no data.
    COORDD_LISTEN_METRICS_URLS: http://0.0.0.0:2381
  volumes:
    # A mount of the file alone would not follow a change of the secret.
    - {type: bind, source: ./private/members, target: /etc/coordd, read_only: true, bind: {create_host_path: false}}

services:
  m1:
    <<: *secure
    command: [--name=m1, "--initial-advertise-peer-urls=https://m1:2380", "--advertise-client-urls=https://m1:2379"]
  m2:
    <<: *secure
    command: [--name=m2, "--initial-advertise-peer-urls=https://m2:2380", "--advertise-client-urls=https://m2:2379"]
  m3:
    <<: *secure
    command: [--name=m3, "--initial-advertise-peer-urls=https://m3:2380", "--advertise-client-urls=https://m3:2379"]
