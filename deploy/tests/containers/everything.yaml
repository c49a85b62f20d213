# Values with one of everything.
founders: 4
settings:
  cluster:
    stores: [default]
    sharded_maps: [carts]
    broker: true
    ledgers: [coins]
    accounts: [aeth1gn0l3xu95ltgqr6rqckfmhsdkzl9udhspdj9s7sjxwm4f9t6qe6qeez8em=1000]
  kv: {etcd: ["0.0.0.0:2379"], trust_network: true}
  cdn:
    listen: 0.0.0.0:8080
    origin: ["http://origin.test.svc.cluster.local:8000"]
    memory: 67108864
  edge: {linger: 1s}
