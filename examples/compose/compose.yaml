# Three members on one machine. First set SECURITY in the file .env to secret or insecure, which selects secret.yaml or
# insecure.yaml: see docs/install.md#run-three-members-with-docker-compose. Then, in this directory:
#
#   docker compose up --detach --wait
#   docker compose exec m1 coordd status
#
# Clients on this machine connect to 127.0.0.1:2379, 127.0.0.1:2389 and 127.0.0.1:2399.
# The data stay in volumes until: docker compose down --volumes

name: coordd

x-security: &security "${SECURITY:?write SECURITY=secret to the file .env, or SECURITY=insecure to run without TLS and authentication. A cluster that already runs without a secret needs insecure (docs/install.md)}.yaml"

x-member: &member
  build: {context: ../.., dockerfile: tools/dist/Dockerfile}
  user: "65532:65532"
  read_only: true
  # A large revert and a snapshot for etcd need temporary files.
  tmpfs: ["/tmp:mode=1777"]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped
  environment:
    COORDD_JOIN: m1:2380,m2:2380,m3:2380
    COORDD_EXPECT: "3"
    COORDD_DATA_DIR: /var/lib/coordd/data
    COORDD_AUTO_COMPACTION_RETENTION: 1h
    # Without a value, Compose passes on the variable of your shell: an order to recover the cluster (README.md).
    COORDD_REBUILD:
  healthcheck:
    test: [CMD, coordd, endpoint, health]
    interval: 10s
    start_period: 1m

services:
  m1:
    <<: *member
    extends: {file: *security, service: m1}
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["m1:/var/lib/coordd"]
  m2:
    <<: *member
    extends: {file: *security, service: m2}
    ports: ["127.0.0.1:2389:2379"]
    volumes: ["m2:/var/lib/coordd"]
  m3:
    <<: *member
    extends: {file: *security, service: m3}
    ports: ["127.0.0.1:2399:2379"]
    volumes: ["m3:/var/lib/coordd"]

volumes: {m1: {}, m2: {}, m3: {}}
