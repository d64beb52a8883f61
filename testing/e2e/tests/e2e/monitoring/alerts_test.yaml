# Tests of the alerts for `promtool test rules`. Each has the alerts that fire after 30 minutes.
rule_files: [../../../../../packaging/helm/pintle/files/alerts.yaml]
tests:
  - name: a member does not answer
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x9 0x50' }
      - { series: 'up{job="etcd",instance="m2"}', values: '1x60' }
    promql_expr_test:
      - <<: &firing { eval_time: 30m, expr: 'count by (alertname) (ALERTS{alertstate="firing"})' }
        exp_samples:
          - { labels: '{alertname="EtcdMemberDown"}', value: 1 }
  - name: a deleted pod is missed by the others
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'etcd_network_known_peers{job="etcd",instance="m1",Remote="b"}', values: '1x60' }
      - { series: 'etcd_network_active_peers{job="etcd",instance="m1",Remote="b"}', values: '0x60' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdMemberDown"}', value: 1 }
  - name: all members do not answer
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x9 0x50' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdAllMembersDown"}', value: 1 }
          - { labels: '{alertname="EtcdMemberDown"}', value: 1 }
  - name: all targets are gone
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x9 stale' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdAllMembersDown"}', value: 1 }
  - name: a member keeps restarting
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'process_start_time_seconds{job="etcd",instance="m1"}', values: '0+60x60' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdMemberRestarts"}', value: 1 }
  - name: the quorum is lost
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'etcd_server_has_leader{job="etcd",instance="m1"}', values: '1x9 0x50' }
      - { series: 'etcd_server_proposals_failed_total{job="etcd",instance="m1"}', values: '0x9 0+60x50' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdNoLeader"}', value: 1 }
          - { labels: '{alertname="EtcdWritesFail"}', value: 1 }
  - name: leaders change
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'etcd_server_leader_changes_seen_total{job="etcd",instance="m1"}', values: '0+1x60' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdManyLeaderChanges"}', value: 1 }
  - name: the network is slow
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="etcd",instance="m1",To="b",le="0.01"}', values: '0x60' }
      - { series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="etcd",instance="m1",To="b",le="0.8"}', values: '0+15x60' }
      - { series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="etcd",instance="m1",To="b",le="+Inf"}', values: '0+15x60' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdSlowNetwork"}', value: 1 }
  - name: descriptors run out
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'process_open_fds{job="etcd",instance="m1"}', values: '900x60' }
      - { series: 'process_max_fds{job="etcd",instance="m1"}', values: '1000x60' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdFewFileDescriptors"}', value: 1 }
  - name: the disk is slow
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd",instance="m1",le="0.01"}', values: '0+90x60' }
      - { series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd",instance="m1",le="0.5"}', values: '0+100x60' }
      - { series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd",instance="m1",le="+Inf"}', values: '0+100x60' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdSlowDisk"}', value: 1 }
  - name: the disk hangs
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'pintle_disk_stalled{job="etcd",instance="m1"}', values: '0x9 1x50' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdDiskStalled"}', value: 1 }
  - name: the disk keeps stalling
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'pintle_disk_stalls_total{job="etcd",instance="m1"}', values: '0+1x60' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdDiskStalled"}', value: 1 }
  - name: the disk fills up
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'pintle_disk_space_low{job="etcd",instance="m1"}', values: '0x9 1x50' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdDiskNearlyFull"}', value: 1 }
  - name: the quota is used up
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'pintle_quota_used_bytes{job="etcd",instance="m1"}', values: '99x60' }
      - { series: 'etcd_server_quota_backend_bytes{job="etcd",instance="m1"}', values: '100x60' }
      - { series: 'etcd_debugging_server_alarms{job="etcd",instance="m1",server_id="a",alarm_type="NOSPACE"}', values: '1x60' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdAlarmNoSpace"}', value: 1 }
          - { labels: '{alertname="EtcdQuotaNearlyUsedUp"}', value: 1 }
  - name: a prefix is nearly full, and the quota file has a mistake
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'pintle_prefix_used_ratio{job="etcd",instance="m1",prefix="/a/"}', values: '0.8x60' }
      - { series: 'pintle_prefix_used_ratio{job="etcd",instance="m1",prefix="/b/"}', values: '0.79x60' }
      - { series: 'pintle_quota_file_valid{job="etcd",instance="m1"}', values: '0x60' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdPrefixNearlyFull"}', value: 1 }
          - { labels: '{alertname="EtcdQuotaFileInvalid"}', value: 1 }
  - name: hashes differ
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'etcd_debugging_server_alarms{job="etcd",instance="m1",server_id="a",alarm_type="CORRUPT"}', values: '1x60' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdAlarmCorrupt"}', value: 1 }
  - name: a log is rolled back
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'pintle_server_raft_log_lost{job="etcd",instance="m1"}', values: '0x9 1x50' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdRaftLogLost"}', value: 1 }
  - name: a member starts on an empty disk
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'pintle_member_rejoins_total{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'process_start_time_seconds{job="etcd",instance="m1"}', values: '0x9 900x50' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdMemberReplaced"}', value: 1 }
  - name: a running member finds damage
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'pintle_member_rejoins_total{job="etcd",instance="m1"}', values: '0x19 1x40' }
      - { series: 'process_start_time_seconds{job="etcd",instance="m1"}', values: '-9000x60' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdMemberReplaced"}', value: 1 }
  - name: a member cannot join
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'pintle_member_waiting{job="etcd",instance="m1"}', values: '1x60' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdMemberWaiting"}', value: 1 }
  - name: a member has no right to rejoin
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'pintle_member_rejoin_ready{job="etcd",instance="m1"}', values: '0x60' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdCannotRejoin"}', value: 1 }
  - name: the target is unreachable
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'pintle_backup_last_timestamp_seconds{job="etcd",instance="m1",target="s3://b"}', values: '600x60' }
      - { series: 'pintle_backup_gaps_total{job="etcd",instance="m1",target="s3://b"}', values: '0x19 1x40' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdBackupGap"}', value: 1 }
          - { labels: '{alertname="EtcdBackupOld"}', value: 1 }
  - name: the uploads of a member hang
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'pintle_backup_overdue_seconds{job="etcd",instance="m1",target="s3://b"}', values: '0+60x60' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdBackupBehind"}', value: 1 }
  - name: another cluster uploads to the target
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'pintle_backup_disputed{job="etcd",instance="m1",target="s3://b"}', values: '1x60' }
      - { series: 'pintle_backup_unreadable{job="etcd",instance="m1",target="s3://b"}', values: '0x60' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdBackupNotRestorable"}', value: 1 }
  - name: a rehearsal fails
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'pintle_backup_verify_failures_total{job="etcd",instance="m1",target="s3://b"}', values: '0x9 1x50' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdBackupRehearsalFailed"}', value: 1 }
  - name: a rehearsal is skipped
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'pintle_backup_verify_skips_total{job="etcd",instance="m1",target="s3://b"}', values: '0x9 1x50' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdBackupRehearsalSkipped"}', value: 1 }
  - name: a certificate of a year has 20 days left
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'pintle_tls_certificate_not_before_seconds{job="etcd",instance="m1",file="a"}', values: '-29808000x60' }
      - { series: 'pintle_tls_certificate_not_after_seconds{job="etcd",instance="m1",file="a"}', values: '1728000x60' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdCertificateExpires"}', value: 1 }
  - name: a certificate of a day has a third left
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'pintle_tls_certificate_not_before_seconds{job="etcd",instance="m1",file="a"}', values: '-55800x60' }
      - { series: 'pintle_tls_certificate_not_after_seconds{job="etcd",instance="m1",file="a"}', values: '30600x60' }
    promql_expr_test:
      - <<: *firing
        exp_samples: []
  - name: a sole member has no quota, and was replaced long ago
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'etcd_network_known_peers{job="etcd",instance="m1",Remote="a"}', values: '1x60' }
      - { series: 'etcd_server_id{job="etcd",instance="m1",server_id="a"}', values: '1x60' }
      - { series: 'pintle_quota_used_bytes{job="etcd",instance="m1"}', values: '99x60' }
      - { series: 'etcd_server_quota_backend_bytes{job="etcd",instance="m1"}', values: '-1x60' }
      - { series: 'pintle_member_rejoins_total{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'process_start_time_seconds{job="etcd",instance="m1"}', values: '-9000x60' }
    promql_expr_test:
      - <<: *firing
        exp_samples: []
  - name: a restart takes a minute, with one stall and one election
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x29 0 1x30' }
      - { series: 'up{job="etcd",instance="m2"}', values: '1x60' }
      - { series: 'pintle_disk_stalls_total{job="etcd",instance="m1"}', values: '0x24 1x35' }
      - { series: 'etcd_server_has_leader{job="etcd",instance="m1"}', values: '1x29 0 1x30' }
      - { series: 'etcd_server_proposals_failed_total{job="etcd",instance="m1"}', values: '0x28 50x31' }
    promql_expr_test:
      - <<: *firing
        exp_samples: []
  - name: another member has taken over the uploads
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'pintle_backup_last_timestamp_seconds{job="etcd",instance="m1",target="s3://b"}', values: '600x60' }
      - { series: 'pintle_backup_last_timestamp_seconds{job="etcd",instance="m2",target="s3://b"}', values: '0+60x60' }
    promql_expr_test:
      - <<: *firing
        exp_samples: []
  - name: all members were wiped, and have formed a new cluster
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'etcd_debugging_mvcc_current_revision{job="etcd",instance="m1"}', values: '900x9 1+1x50' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdClusterCameBackEmpty"}', value: 1 }
  - name: the last member with backups was replaced by one without
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m2"}', values: '1x60' }
      - { series: 'etcd_server_has_leader{job="etcd",instance="m2"}', values: '1x60' }
      - { series: 'pintle_backup_shipping{job="etcd",instance="m1",target="s3://b"}', values: '0x9 stale' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdBackupsEnded"}', value: 1 }
  - name: the backups have moved to another bucket, and a client has just got a new certificate
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'etcd_server_has_leader{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'pintle_backup_shipping{job="etcd",instance="m1",target="s3://a"}', values: '1x9 stale' }
      - { series: 'pintle_backup_shipping{job="etcd",instance="m1",target="s3://b"}', values: '_x10 1x50' }
      - { series: 'pintle_tls_client_certificates_expiring{job="etcd",instance="m1"}', values: '0x19 1x40' }
    promql_expr_test:
      - <<: *firing
        exp_samples: []
  - name: the certificate of a client expires
    interval: 1m
    input_series:
      - { series: 'up{job="etcd",instance="m1"}', values: '1x60' }
      - { series: 'pintle_tls_client_certificates_expiring{job="etcd",instance="m1"}', values: '1x60' }
    promql_expr_test:
      - <<: *firing
        exp_samples:
          - { labels: '{alertname="EtcdClientCertificateExpires"}', value: 1 }
