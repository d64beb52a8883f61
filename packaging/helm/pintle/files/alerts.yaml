# Default rules for Prometheus. NAME and NAMESPACE are replaced.
- alert: EtcdNoLeader
  expr: etcd_server_has_leader{namespace="NAMESPACE",pod=~"NAME-[0-9]+"} == 0
  for: 1m
  labels: { severity: critical }
  annotations:
    summary: "{{ $labels.pod }} has no leader"
- alert: EtcdManyLeaderChanges
  expr: >-
    increase(etcd_server_leader_changes_seen_total{namespace="NAMESPACE",pod=~"NAME-[0-9]+"}[15m])
    > 4
  labels: { severity: warning }
  annotations:
    summary: "{{ $labels.pod }} has seen more than four leader changes in 15 minutes"
- alert: EtcdQuotaNearlyUsedUp
  expr: >-
    etcd_mvcc_db_total_size_in_use_in_bytes{namespace="NAMESPACE",pod=~"NAME-[0-9]+"}
    > 0.85 * etcd_server_quota_backend_bytes{namespace="NAMESPACE",pod=~"NAME-[0-9]+"}
  for: 5m
  labels: { severity: warning }
  annotations:
    summary: "{{ $labels.pod }} uses more than 85% of its quota; at 100%, writes fail"
- alert: EtcdRaftLogLost
  expr: pintle_server_raft_log_lost{namespace="NAMESPACE",pod=~"NAME-[0-9]+"} == 1
  labels: { severity: critical }
  annotations:
    summary: "{{ $labels.pod }} has lost a part of its raft log and does not vote"
- alert: EtcdBackupOld
  expr: >-
    time() - max by (target)
    (pintle_backup_last_timestamp_seconds{namespace="NAMESPACE",pod=~"NAME-[0-9]+"}) > 180
  for: 5m
  labels: { severity: warning }
  annotations:
    summary: "no member uploads to {{ $labels.target }}"
