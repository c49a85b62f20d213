# Opens the store of compose.yaml to etcd's clients, at localhost:2379, 2380 and 2381:
#
#   docker compose -f compose.yaml -f etcd.yaml up --wait
#
# Every container on this network, and every user of this machine, can then change the store.
x-etcd: &etcd
  AETHER_KV__ETCD: 0.0.0.0:2379
  AETHER_KV__TRUST_NETWORK: "true"

services:
  node1:
    environment: *etcd
    ports: ["127.0.0.1:2379:2379"]
  node2:
    environment: *etcd
    ports: ["127.0.0.1:2380:2379"]
  node3:
    environment: *etcd
    ports: ["127.0.0.1:2381:2379"]
