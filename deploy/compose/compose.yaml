# Three nodes with a key-value store. etcd.yaml opens it to etcd's clients.
# See docs/operations/containers.md. Before the first start:
#
#   mkdir -m 700 secrets && openssl rand -hex 16 > secrets/cluster && chmod 644 secrets/cluster
name: aether

x-settings: &settings
  AETHER_MESH: compose
  AETHER_NETWORK__MDNS: "false"
  # Both transports, since a firewall may let only one pass.
  AETHER_NETWORK__SEEDS: >-
    /dns4/node1/tcp/4001,/dns4/node2/tcp/4001,/dns4/node3/tcp/4001,
    /dns4/node1/udp/4001/quic-v1,/dns4/node2/udp/4001/quic-v1,/dns4/node3/udp/4001/quic-v1
  AETHER_CLUSTER__SECRET_FILE: /run/secrets/cluster
  # The same list on all nodes. A further node joins without being in it.
  AETHER_CLUSTER__MEMBERS: node1,node2,node3
  AETHER_CLUSTER__STORES: default

x-node: &node
  image: ${AETHER_IMAGE:-localhost/aether:0.2.0}
  restart: unless-stopped
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges"]
  secrets: [cluster]
  stop_grace_period: 45s
  # Unlike the image's check, this one needs a majority, so that `up --wait` waits for the store.
  healthcheck:
    test: [CMD, aether, health]
    interval: 5s
    timeout: 10s
    start_period: 60s

# A node's key follows from its name. `container_name` makes Compose refuse to run two of them.
services:
  node1:
    <<: *node
    container_name: ${COMPOSE_PROJECT_NAME:-aether}-node1
    environment:
      <<: *settings
      AETHER_CLUSTER__NODE: node1
    volumes: ["node1:/data"]
  node2:
    <<: *node
    container_name: ${COMPOSE_PROJECT_NAME:-aether}-node2
    environment:
      <<: *settings
      AETHER_CLUSTER__NODE: node2
    volumes: ["node2:/data"]
  node3:
    <<: *node
    container_name: ${COMPOSE_PROJECT_NAME:-aether}-node3
    environment:
      <<: *settings
      AETHER_CLUSTER__NODE: node3
    volumes: ["node3:/data"]

volumes:
  node1:
  node2:
  node3:

secrets:
  cluster:
    file: ./secrets/cluster
