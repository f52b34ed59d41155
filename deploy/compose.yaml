# Three data nodes on one machine, for evaluation and tests. Start them from the repository root:
#
#   docker compose -f deploy/compose.yaml up --detach --wait
#
# They listen on https://127.0.0.1:4512, :4522 and :4532. Clients need the token and the CA:
#
#   docker compose -f deploy/compose.yaml exec -T node1 cat /etc/ankylo/tokens
#   docker compose -f deploy/compose.yaml exec -T node1 cat /etc/ankylo/ca.pem > ca.pem
#
# Optional profiles:
#
#   --profile monitoring   Grafana on http://127.0.0.1:3000, Prometheus on :9090
#   --profile archive      an S3-compatible store for backups. The nodes use it if a file .env beside this
#                          one has the line ANKYLO_ARCHIVE=s3://backup
#
# compose.etcd.yaml adds etcd's API, and compose.plaintext.yaml turns TLS off.
#
# Before you use this file on an installation of 0.6.0, read "Compose" in docs/runbooks/upgrade.md.

x-image: &image
  image: ankylo
  read_only: true
  tmpfs: /tmp
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *image
  pull_policy: never
  depends_on:
    keys:
      condition: service_completed_successfully
    # Nodes archive their last writes when they stop, so the store must stop after them. This needs Compose 2.20.
    store:
      condition: service_started
      required: false
  restart: unless-stopped
  # Allows time to transfer leadership and finish running requests.
  stop_grace_period: 30s

x-environment: &environment
  ANKYLO_LISTEN: 0.0.0.0:4512
  ANKYLO_CLUSTER: node1=node1:4513,node2=node2:4513,node3=node3:4513
  ANKYLO_ACCESS_TOKEN_FILE: /etc/ankylo/tokens
  ANKYLO_CLUSTER_SECRET_FILE: /etc/ankylo/secret
  ANKYLO_TLS_CERT: /etc/ankylo/node.pem
  ANKYLO_TLS_KEY: /etc/ankylo/node.key
  ANKYLO_PEER_TLS_CERT: /etc/ankylo/node.pem
  ANKYLO_PEER_TLS_KEY: /etc/ankylo/node.key
  ANKYLO_PEER_TLS_CA: /etc/ankylo/ca.pem
  # For the CLI in the container.
  ANKYLO_URL: https://127.0.0.1:4512
  ANKYLO_TLS_CA: /etc/ankylo/ca.pem
  # Inherited from .env or your shell, if set.
  ANKYLO_ARCHIVE:
  ANKYLO_FIRST_START:
  ANKYLO_REPLACE_CLUSTER:
  ANKYLO_PEER_PROTOCOL:
  # Set ARCHIVE_* to use another store. Your shell's AWS credentials never enter the containers.
  AWS_ACCESS_KEY_ID: &key_id ${ARCHIVE_ACCESS_KEY_ID:-ankylo}
  AWS_SECRET_ACCESS_KEY: &key ${ARCHIVE_SECRET_ACCESS_KEY:-only-for-the-store-in-this-file}
  AWS_ENDPOINT_URL: ${ARCHIVE_ENDPOINT_URL:-http://store:8333}

services:
  # Generates a token, a cluster secret and a CA at the first start, and renews the certificate at every `up`.
  keys:
    <<: *image
    # Only this service builds the image, because concurrent builds of one tag can collide.
    build:
      context: ..
      dockerfile: deploy/Dockerfile
    entrypoint: [sh, -euc]
    command:
      - |
          cd /etc/ankylo
          if [ -s tokens ] && [ ! -s /data/ca.pem ] && [ -z "$${TLS:-}" ]; then
            echo "This installation has no CA, and a new one would cut off its clients." \
              "To run it without TLS, add: -f deploy/compose.plaintext.yaml. To create the CA, run:" \
              "docker compose -f deploy/compose.yaml run --rm --build --env TLS=on keys" >&2
            exit 2
          fi
          if [ "$${TLS:-}" != off ]; then
            ankylo gen certificate node1 node2 node3 --dir /data
            install -m 600 /data/ca.pem /data/node.key /data/node.pem .
            install -d -m 755 /backup
            install -m 644 ca.pem /backup
          fi
          random() { head -c 32 /dev/urandom | od -An -v -tx1 | tr -d ' \n'; }
          umask 077
          [ -s tokens ] || random > tokens
          [ -s secret ] || random > secret
    # The image's user owns these directories. Only this service sees the CA's key.
    volumes: ["keys:/etc/ankylo", "authority:/data", "ca:/backup"]

  node1:
    <<: *node
    environment:
      <<: *environment
      ANKYLO_NAME: node1
      ANKYLO_ADVERTISE: node1:4512
      ANKYLO_PEER_ADVERTISE: node1:4513
    ports: ["127.0.0.1:4512:4512"]
    volumes: ["node1:/data", "keys:/etc/ankylo:ro"]

  node2:
    <<: *node
    environment:
      <<: *environment
      ANKYLO_NAME: node2
      ANKYLO_ADVERTISE: node2:4512
      ANKYLO_PEER_ADVERTISE: node2:4513
    ports: ["127.0.0.1:4522:4512"]
    volumes: ["node2:/data", "keys:/etc/ankylo:ro"]

  node3:
    <<: *node
    environment:
      <<: *environment
      ANKYLO_NAME: node3
      ANKYLO_ADVERTISE: node3:4512
      ANKYLO_PEER_ADVERTISE: node3:4513
    ports: ["127.0.0.1:4532:4512"]
    volumes: ["node3:/data", "keys:/etc/ankylo:ro"]

  store:
    profiles: [archive]
    image: chrislusf/seaweedfs:4.18
    entrypoint: [sh, -c]
    # The store starts without a bucket.
    command:
      - |
          until echo s3.bucket.list | weed shell -master=store:9333 | grep -q backup; do
            echo s3.bucket.create -name backup | weed shell -master=store:9333
            sleep 1
          done &
          exec weed server -dir=/data -s3 -ip=store -ip.bind=0.0.0.0
    environment:
      AWS_ACCESS_KEY_ID: *key_id
      AWS_SECRET_ACCESS_KEY: *key
    restart: unless-stopped
    volumes: ["store:/data"]

  prometheus:
    profiles: [monitoring]
    image: prom/prometheus:v3.5.0
    restart: unless-stopped
    depends_on:
      keys:
        condition: service_completed_successfully
    ports: ["127.0.0.1:9090:9090"]
    volumes: ["./prometheus:/etc/prometheus:ro", "ca:/etc/ankylo:ro", "prometheus:/prometheus"]
    command: --config.file=/etc/prometheus/prometheus.yaml --storage.tsdb.path=/prometheus

  # Anonymous read-only access from this machine; login is disabled.
  grafana:
    profiles: [monitoring]
    image: grafana/grafana:12.1.0
    restart: unless-stopped
    ports: ["127.0.0.1:3000:3000"]
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_BASIC_ENABLED: "false"
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/ankylo/dashboard.json
    volumes:
      - ./grafana/dashboard.json:/etc/ankylo/dashboard.json:ro
      - ./grafana/dashboards.yaml:/etc/grafana/provisioning/dashboards/ankylo.yaml:ro
      - ./grafana/datasource.yaml:/etc/grafana/provisioning/datasources/ankylo.yaml:ro

volumes:
  keys:
  authority:
  ca:
  node1:
  node2:
  node3:
  store:
  prometheus:
