# With SECURITY=insecure, the members of compose.yaml have neither TLS nor authentication. Every user of this machine,
# and every container in the members' network, can read and change all data.

x-insecure: &insecure
  environment:
    COORDD_LISTEN_PEER_URLS: http://0.0.0.0:2380
    COORDD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379

services:
  m1:
    <<: *insecure
    command: [--name=m1, "--initial-advertise-peer-urls=http://m1:2380", "--advertise-client-urls=http://m1:2379"]
  m2:
    <<: *insecure
    command: [--name=m2, "--initial-advertise-peer-urls=http://m2:2380", "--advertise-client-urls=http://m2:2379"]
  m3:
    <<: *insecure
    command: [--name=m3, "--initial-advertise-peer-urls=http://m3:2380", "--advertise-client-urls=http://m3:2379"]
