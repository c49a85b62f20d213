# Runs the Compose file where podman can't make a bridge. The nodes share the test's network, and each
# has a local address under its service's name.
x-node: &node
  network_mode: host
  extra_hosts: ["node1:10.99.0.11", "node2:10.99.0.12", "node3:10.99.0.13"]

services:
  node1:
    <<: *node
    ports: !reset []
    environment:
      AETHER_NETWORK__LISTEN: /ip4/10.99.0.11/tcp/4001
      AETHER_API__LISTEN: 127.0.0.11:7070
      AETHER_KV__ETCD: 127.0.0.11:2379
  node2:
    <<: *node
    ports: !reset []
    environment:
      AETHER_NETWORK__LISTEN: /ip4/10.99.0.12/tcp/4001
      AETHER_API__LISTEN: 127.0.0.12:7070
      AETHER_KV__ETCD: 127.0.0.12:2379
  node3:
    <<: *node
    ports: !reset []
    environment:
      AETHER_NETWORK__LISTEN: /ip4/10.99.0.13/tcp/4001
      AETHER_API__LISTEN: 127.0.0.13:7070
      AETHER_KV__ETCD: 127.0.0.13:2379
