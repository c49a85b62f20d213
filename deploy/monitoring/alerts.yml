# Made by `UPDATE_GOLDEN=1 cargo test -p aether-node metrics::generated`.
groups:
  - name: aether
    rules:
      - alert: AetherNodeDown
        expr: 'up{job="aether"} == 0'
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: 'The node doesn''t answer Prometheus.'
          description: 'Run `aether status` on its machine, and read the end of its log.'
      - alert: AetherNodeRestarting
        expr: 'changes(process_start_time_seconds{job="aether"}[15m]) > 2'
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: 'The node has started three times or more in 15 minutes.'
          description: 'Read the end of its log, and run `aether config check`.'
      - alert: AetherNodeAlone
        expr: 'aether_mesh_peers == 0 and max_over_time(aether_mesh_peers[1d]) > 0'
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: 'The node has lost all its peers.'
          description: 'Run `aether doctor`.'
      - alert: AetherNodeOverloaded
        expr: 'rate(aether_mesh_dropped_total[5m]) > 0'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'The node keeps dropping events: its {{ $labels.reason }} is full.'
          description: 'Give it more processor time, or less to do; `aether peers` shows who is connected.'
      - alert: AetherNodeStuck
        expr: 'aether_scrape_complete == 0'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'A space or group doesn''t answer, so its metrics and alerts are missing.'
          description: 'Run `aether status`, and check the disk and the processor.'
      - alert: AetherMemoryNearLimit
        expr: 'process_resident_memory_bytes / aether_memory_limit_bytes > 0.9'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'The node uses more than 90% of the memory that it may.'
          description: 'Give it more memory, or lower its caches; `aether config show` lists their sizes.'
      - alert: AetherFilesNearLimit
        expr: 'process_open_fds{job="aether"} / process_max_fds > 0.8'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'The node has more than 80% of the open files that it may.'
          description: 'Raise the limit with `ulimit -n` or LimitNOFILE, and restart the node.'
      - alert: AetherDiskFilling
        expr: 'predict_linear(aether_disk_free_bytes[1h], 4 * 3600) < aether_disk_reserved_bytes'
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'At this rate, the disk is full within four hours.'
          description: 'Free up space, or enlarge the disk; `aether doctor` has the figures.'
      - alert: AetherDiskFull
        expr: 'aether_disk_full == 1'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'The disk is full, and writes are rejected.'
          description: 'Free up space; the node goes on by itself, as `aether status` shows.'
      - alert: AetherStorageFailed
        expr: 'aether_storage_failed == 1'
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: 'A write to disk has failed, and the node stores nothing more.'
          description: 'Check the disk and restart the node. If it doesn''t start, run `aether repair --dry-run`.'
      - alert: AetherCertificateExpiring
        expr: 'aether_certificate_expiry_timestamp_seconds - time() < 7 * 86400'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'The certificate of the {{ $labels.listener }} listener expires within a week.'
          description: 'Replace its files, which `aether config show` names; the node reloads them.'
      - alert: AetherMembershipExpiring
        expr: 'aether_membership_expiry_timestamp_seconds - time() < 3 * 86400'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'The node''s membership in the mesh expires within three days.'
          description: 'Start an admin node, which renews it; `aether status` says what is missing.'
      - alert: AetherMembershipInvalid
        expr: 'aether_membership_valid == 0'
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: 'The node''s membership has expired or was revoked, so the mesh refuses it.'
          description: 'Run `aether status`.'
      - alert: AetherReplicaUnavailable
        expr: 'aether_replica_state{state=~"unavailable|stopped"} == 1'
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'The {{ $labels.kind }} {{ $labels.name }} is {{ $labels.state }} on this node.'
          description: 'Run `aether doctor`: it names the cause, the members concerned, and what to type.'
      - alert: AetherReplicaDegraded
        expr: 'aether_replica_state{state=~"degraded|joining"} == 1'
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'The {{ $labels.kind }} {{ $labels.name }} has been {{ $labels.state }} for 15 minutes.'
          description: 'Run `aether status`, and stop no other member until it is healthy.'
      - alert: AetherFollowerLagging
        expr: 'aether_raft_follower_lag_entries > 1000'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'A follower in {{ $labels.group }} stays more than 1000 entries behind.'
          description: '`aether status` names it. Check its disk and its connection to the leader.'
      - alert: AetherFrequentElections
        expr: 'changes(aether_raft_term[15m]) > 3'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.group }} keeps electing leaders.'
          description: 'Check the members'' disks, and their round trips in `aether peers`.'
      - alert: AetherGroupConcern
        expr: 'aether_group_concerns > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The {{ $labels.kind }} {{ $labels.name }} has a concern: {{ $labels.concern }}.'
          description: 'Run `aether group status {{ $labels.name }}`: it names the member, and what to type.'
      - alert: AetherValidatorLied
        expr: 'increase(aether_group_lies_total[1h]) * on (instance, job, group) group_left (name) aether_group_info > 0'
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: 'A validator of {{ $labels.name }} has signed conflicting votes.'
          description: 'Run `aether group status {{ $labels.name }}`. Its key is stolen, or runs on two nodes.'
      - alert: AetherStoreNearQuota
        expr: 'aether_store_in_use_bytes / aether_store_quota_bytes > 0.8'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The store {{ $labels.store }} has used more than 80% of its quota.'
          description: 'Delete keys, or run `aether kv quota SIZE --store {{ $labels.store }}`.'
      - alert: AetherBrokerNearQuota
        expr: 'aether_queue_bytes / aether_queue_quota_bytes > 0.8'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The broker has used more than 80% of its quota.'
          description: 'Find the backlog with `aether queue list`, or run `aether queue quota SIZE`.'
      - alert: AetherQueueStalled
        expr: 'aether_queue_oldest_seconds > 900'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'A task in {{ $labels.queue }} has waited more than 15 minutes for a worker.'
          description: 'Run `aether queue list`, which gives the reason.'
      - alert: AetherDeadTasks
        expr: 'aether_queue_tasks{state="dead"} > 0'
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Tasks in {{ $labels.queue }} have failed all their attempts.'
          description: 'Run `aether queue tasks {{ $labels.queue }} --state dead`, then `aether queue redrive` or `aether queue discard`.'
      - alert: AetherDeadLetters
        expr: 'increase(aether_queue_consumer_dead_total[15m]) > 0'
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: 'The consumer {{ $labels.consumer }} has given up on messages of {{ $labels.stream }}.'
          description: 'Run `aether queue stream read DEAD_LETTERS`.'
      - alert: AetherPipelineStopped
        expr: 'aether_pipeline_running == 0 and aether_pipeline_lag_messages > 0'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Part {{ $labels.part }} of the pipeline {{ $labels.pipeline }} has messages to read, and doesn''t run.'
          description: 'Run `aether pipeline status {{ $labels.pipeline }}`.'
      - alert: AetherSpaceNeedsAttention
        expr: 'aether_space_warnings + aether_space_failed > 0'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'The space {{ $labels.space }} reports a wrong clock, a key in use twice, or a failed disk.'
          description: 'Run `aether doctor`.'
      - alert: AetherApiErrors
        expr: 'sum by (instance, job) (rate(aether_api_requests_total{status=~"5..",route!~"/health.*"}[5m])) / sum by (instance, job) (rate(aether_api_requests_total{route!~"/health.*"}[5m])) > 0.05'
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'More than 5% of requests at the HTTP API fail.'
          description: 'Run `aether doctor`.'
      - alert: AetherSiteErrors
        expr: 'sum without (status) (rate(aether_cdn_site_responses_total{status=~"5.."}[5m])) / sum without (status) (rate(aether_cdn_site_responses_total[5m])) > 0.05'
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: 'More than 5% of the responses of the site {{ $labels.site }} are errors.'
          description: 'Run `aether cdn status`, and check the origin.'
      - alert: AetherSiteCertificateExpiring
        expr: 'aether_cdn_certificate_expiry_timestamp_seconds - time() < 2 * 86400'
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: 'The certificate of {{ $labels.domain }} is missing, or expires within two days.'
          description: 'Run `aether cdn status`, which says why the last order failed.'
