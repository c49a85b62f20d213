# Made by `UPDATE_GOLDEN=1 cargo test -p aether-node metrics::generated`.
rule_files: [../../../../deploy/monitoring/alerts.yml]
tests:
  - name: AetherNodeDown fires 1
    interval: 1m
    input_series:
      - { series: 'up{job="aether"}', values: '0x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherNodeDown",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherNodeDown fires 0
    interval: 1m
    input_series:
      - { series: 'up{job="aether"}', values: '1x29 0' }
      - { series: 'up{job="other"}', values: '0x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherNodeDown",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
  - name: AetherNodeRestarting fires 1
    interval: 1m
    input_series:
      - { series: 'process_start_time_seconds{job="aether"}', values: '1x25 2 3 4 4 4' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherNodeRestarting",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherNodeRestarting fires 0
    interval: 1m
    input_series:
      - { series: 'process_start_time_seconds{job="aether"}', values: '1x25 2 3 3 3 3' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherNodeRestarting",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
  - name: AetherNodeAlone fires 1
    interval: 1m
    input_series:
      - { series: 'aether_mesh_peers', values: '2x10 0x19' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherNodeAlone",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherNodeAlone fires 0
    interval: 1m
    input_series:
      - { series: 'aether_mesh_peers', values: '0x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherNodeAlone",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
  - name: AetherNodeOverloaded fires 1
    interval: 1m
    input_series:
      - { series: 'aether_mesh_dropped_total{reason="gossip_queue"}', values: '0+5x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherNodeOverloaded",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherNodeOverloaded fires 0
    interval: 1m
    input_series:
      - { series: 'aether_mesh_dropped_total{reason="gossip_queue"}', values: '0x27 9x2' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherNodeOverloaded",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
  - name: AetherNodeStuck fires 1
    interval: 1m
    input_series:
      - { series: 'aether_scrape_complete', values: '0x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherNodeStuck",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherNodeStuck fires 0
    interval: 1m
    input_series:
      - { series: 'aether_scrape_complete', values: '1x27 0x2' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherNodeStuck",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
  - name: AetherMemoryNearLimit fires 1
    interval: 1m
    input_series:
      - { series: 'aether_memory_limit_bytes', values: '100x30' }
      - { series: 'process_resident_memory_bytes', values: '95x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherMemoryNearLimit",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherMemoryNearLimit fires 0
    interval: 1m
    input_series:
      - { series: 'aether_memory_limit_bytes', values: '100x30' }
      - { series: 'process_resident_memory_bytes', values: '85x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherMemoryNearLimit",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
  - name: AetherFilesNearLimit fires 1
    interval: 1m
    input_series:
      - { series: 'process_max_fds{job="aether"}', values: '100x30' }
      - { series: 'process_open_fds{job="aether"}', values: '85x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherFilesNearLimit",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherFilesNearLimit fires 0
    interval: 1m
    input_series:
      - { series: 'process_max_fds{job="aether"}', values: '100x30' }
      - { series: 'process_open_fds{job="aether"}', values: '75x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherFilesNearLimit",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
  - name: AetherDiskFilling fires 1
    interval: 1m
    input_series:
      - { series: 'aether_disk_free_bytes', values: '1000-5x30' }
      - { series: 'aether_disk_reserved_bytes', values: '100x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherDiskFilling",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherDiskFilling fires 0
    interval: 1m
    input_series:
      - { series: 'aether_disk_free_bytes', values: '1000-2x30' }
      - { series: 'aether_disk_reserved_bytes', values: '100x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherDiskFilling",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
  - name: AetherDiskFull fires 1
    interval: 1m
    input_series:
      - { series: 'aether_disk_full', values: '1x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherDiskFull",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherDiskFull fires 0
    interval: 1m
    input_series:
      - { series: 'aether_disk_full', values: '1x20 0x9' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherDiskFull",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
  - name: AetherStorageFailed fires 1
    interval: 1m
    input_series:
      - { series: 'aether_storage_failed', values: '0x29 1' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherStorageFailed",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherStorageFailed fires 0
    interval: 1m
    input_series:
      - { series: 'aether_storage_failed', values: '0x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherStorageFailed",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
  - name: AetherCertificateExpiring fires 1
    interval: 1m
    input_series:
      - { series: 'aether_certificate_expiry_timestamp_seconds{listener="api"}', values: '600000x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherCertificateExpiring",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherCertificateExpiring fires 0
    interval: 1m
    input_series:
      - { series: 'aether_certificate_expiry_timestamp_seconds{listener="api"}', values: '700000x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherCertificateExpiring",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
  - name: AetherMembershipExpiring fires 1
    interval: 1m
    input_series:
      - { series: 'aether_membership_expiry_timestamp_seconds', values: '250000x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherMembershipExpiring",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherMembershipExpiring fires 0
    interval: 1m
    input_series:
      - { series: 'aether_membership_expiry_timestamp_seconds', values: '300000x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherMembershipExpiring",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
  - name: AetherMembershipInvalid fires 1
    interval: 1m
    input_series:
      - { series: 'aether_membership_valid', values: '0x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherMembershipInvalid",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherMembershipInvalid fires 0
    interval: 1m
    input_series:
      - { series: 'aether_membership_valid', values: '1x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherMembershipInvalid",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
  - name: AetherReplicaUnavailable fires 1
    interval: 1m
    input_series:
      - { series: 'aether_replica_state{kind="store",name="a",state="unavailable"}', values: '1x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherReplicaUnavailable",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherReplicaUnavailable fires 0
    interval: 1m
    input_series:
      - { series: 'aether_replica_state{kind="store",name="a",state="healthy"}', values: '1x29 0' }
      - { series: 'aether_replica_state{kind="store",name="a",state="unavailable"}', values: '0x29 1' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherReplicaUnavailable",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
  - name: AetherReplicaDegraded fires 1
    interval: 1m
    input_series:
      - { series: 'aether_replica_state{kind="ledger",name="a",state="degraded"}', values: '1x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherReplicaDegraded",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherReplicaDegraded fires 0
    interval: 1m
    input_series:
      - { series: 'aether_replica_state{kind="ledger",name="a",state="degraded"}', values: '0x20 1x9' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherReplicaDegraded",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
  - name: AetherFollowerLagging fires 1
    interval: 1m
    input_series:
      - { series: 'aether_raft_follower_lag_entries{group="kv/a"}', values: '2000x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherFollowerLagging",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherFollowerLagging fires 0
    interval: 1m
    input_series:
      - { series: 'aether_raft_follower_lag_entries{group="kv/a"}', values: '900x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherFollowerLagging",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
  - name: AetherFrequentElections fires 1
    interval: 1m
    input_series:
      - { series: 'aether_raft_term{group="kv/a"}', values: '1+1x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherFrequentElections",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherFrequentElections fires 0
    interval: 1m
    input_series:
      - { series: 'aether_raft_term{group="kv/a"}', values: '1x20 50x9' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherFrequentElections",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
  - name: AetherGroupConcern fires 1
    interval: 1m
    input_series:
      - { series: 'aether_group_concerns{kind="chain",name="a",concern="clock"}', values: '1x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherGroupConcern",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherGroupConcern fires 0
    interval: 1m
    input_series:
      - { series: 'aether_group_concerns{kind="chain",name="a",concern="clock"}', values: '0x27 1x2' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherGroupConcern",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
  - name: AetherValidatorLied fires 1
    interval: 1m
    input_series:
      - { series: 'aether_group_info{group="ab",name="a"}', values: '1x30' }
      - { series: 'aether_group_lies_total{group="ab"}', values: '0x20 1x9' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherValidatorLied",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherValidatorLied fires 0
    interval: 1m
    input_series:
      - { series: 'aether_group_info{group="ab",name="a"}', values: '1x30' }
      - { series: 'aether_group_lies_total{group="ab"}', values: '1x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherValidatorLied",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
  - name: AetherStoreNearQuota fires 1
    interval: 1m
    input_series:
      - { series: 'aether_store_in_use_bytes{store="a"}', values: '85x30' }
      - { series: 'aether_store_quota_bytes{store="a"}', values: '100x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherStoreNearQuota",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherStoreNearQuota fires 0
    interval: 1m
    input_series:
      - { series: 'aether_store_in_use_bytes{store="a"}', values: '75x30' }
      - { series: 'aether_store_quota_bytes{store="a"}', values: '100x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherStoreNearQuota",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
  - name: AetherBrokerNearQuota fires 1
    interval: 1m
    input_series:
      - { series: 'aether_queue_bytes', values: '85x30' }
      - { series: 'aether_queue_quota_bytes', values: '100x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherBrokerNearQuota",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherBrokerNearQuota fires 0
    interval: 1m
    input_series:
      - { series: 'aether_queue_bytes', values: '75x30' }
      - { series: 'aether_queue_quota_bytes', values: '100x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherBrokerNearQuota",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
  - name: AetherQueueStalled fires 1
    interval: 1m
    input_series:
      - { series: 'aether_queue_oldest_seconds{queue="a"}', values: '0+60x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherQueueStalled",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherQueueStalled fires 0
    interval: 1m
    input_series:
      - { series: 'aether_queue_oldest_seconds{queue="a"}', values: '0+30x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherQueueStalled",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
  - name: AetherDeadTasks fires 1
    interval: 1m
    input_series:
      - { series: 'aether_queue_tasks{queue="a",state="dead"}', values: '1x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherDeadTasks",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherDeadTasks fires 0
    interval: 1m
    input_series:
      - { series: 'aether_queue_tasks{queue="a",state="dead"}', values: '0x30' }
      - { series: 'aether_queue_tasks{queue="a",state="ready"}', values: '9x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherDeadTasks",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
  - name: AetherDeadLetters fires 1
    interval: 1m
    input_series:
      - { series: 'aether_queue_consumer_dead_total{stream="a",consumer="b"}', values: '0x25 1x4' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherDeadLetters",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherDeadLetters fires 0
    interval: 1m
    input_series:
      - { series: 'aether_queue_consumer_dead_total{stream="a",consumer="b"}', values: '0x5 1x24' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherDeadLetters",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
  - name: AetherPipelineStopped fires 1
    interval: 1m
    input_series:
      - { series: 'aether_pipeline_lag_messages{pipeline="a"}', values: '5x30' }
      - { series: 'aether_pipeline_running{pipeline="a"}', values: '0x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherPipelineStopped",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherPipelineStopped fires 0
    interval: 1m
    input_series:
      - { series: 'aether_pipeline_lag_messages{pipeline="a"}', values: '5x30' }
      - { series: 'aether_pipeline_running{pipeline="a"}', values: '1x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherPipelineStopped",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
  - name: AetherSpaceNeedsAttention fires 1
    interval: 1m
    input_series:
      - { series: 'aether_space_failed{space="a"}', values: '0x30' }
      - { series: 'aether_space_warnings{space="a"}', values: '1x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherSpaceNeedsAttention",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherSpaceNeedsAttention fires 0
    interval: 1m
    input_series:
      - { series: 'aether_space_failed{space="a"}', values: '0x30' }
      - { series: 'aether_space_warnings{space="a"}', values: '0x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherSpaceNeedsAttention",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
  - name: AetherApiErrors fires 1
    interval: 1m
    input_series:
      - { series: 'aether_api_requests_total{route="/v1/a",status="200"}', values: '0+90x30' }
      - { series: 'aether_api_requests_total{route="/v1/a",status="503"}', values: '0+9x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherApiErrors",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherApiErrors fires 0
    interval: 1m
    input_series:
      - { series: 'aether_api_requests_total{route="/health",status="503"}', values: '0+9x30' }
      - { series: 'aether_api_requests_total{route="/v1/a",status="404"}', values: '0+90x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherApiErrors",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
  - name: AetherSiteErrors fires 1
    interval: 1m
    input_series:
      - { series: 'aether_cdn_site_responses_total{site="a",status="200"}', values: '0+90x30' }
      - { series: 'aether_cdn_site_responses_total{site="a",status="502"}', values: '0+9x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherSiteErrors",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherSiteErrors fires 0
    interval: 1m
    input_series:
      - { series: 'aether_cdn_site_responses_total{site="a",status="404"}', values: '0+90x30' }
      - { series: 'aether_cdn_site_responses_total{site="a",status="502"}', values: '0+1x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherSiteErrors",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
  - name: AetherSiteCertificateExpiring fires 1
    interval: 1m
    input_series:
      - { series: 'aether_cdn_certificate_expiry_timestamp_seconds{domain="a"}', values: '0x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherSiteCertificateExpiring",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: AetherSiteCertificateExpiring fires 0
    interval: 1m
    input_series:
      - { series: 'aether_cdn_certificate_expiry_timestamp_seconds{domain="a"}', values: '200000x30' }
    promql_expr_test:
      - expr: count(ALERTS{alertname="AetherSiteCertificateExpiring",alertstate="firing"}) or vector(0)
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 0 }]
