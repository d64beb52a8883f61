# Alerts for Prometheus. docs/operate/monitoring.md explains them.
# Each cluster is one job, with `etcd` or `pintle` in its name. Outside of Kubernetes, the
# labels `namespace` and `pod` may be missing.
groups:
  - name: pintle
    rules:
      # The second part finds a member that Prometheus no longer knows, such as a deleted pod.
      - alert: EtcdMemberDown
        expr: |-
          up{job=~".*(etcd|pintle).*"} == 0
          or (
            max by (namespace, job, Remote) (etcd_network_known_peers{job=~".*(etcd|pintle).*"})
            unless on (namespace, job, Remote) (etcd_network_active_peers{job=~".*(etcd|pintle).*"} == 1)
            unless on (namespace, job, Remote) label_replace(
              etcd_server_id{job=~".*(etcd|pintle).*"}, "Remote", "$1", "server_id", "(.*)")
            unless on (namespace, job) (up{job=~".*(etcd|pintle).*"} == 0)
          )
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: 'the member {{ or $labels.pod $labels.instance $labels.Remote }} of {{ $labels.job }} is down'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/troubleshooting.md#a-member-is-down
      - alert: EtcdAllMembersDown
        expr: |-
          max by (namespace, job) (up{job=~".*(etcd|pintle).*"}) == 0
          or absent(up{job=~".*(etcd|pintle).*"})
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'no member of {{ or $labels.job "the cluster" }} answers'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/troubleshooting.md#all-members-are-down
      - alert: EtcdMemberRestarts
        expr: changes(process_start_time_seconds{job=~".*(etcd|pintle).*"}[30m]) > 3
        labels: { severity: warning }
        annotations:
          summary: '{{ or $labels.pod $labels.instance }} has restarted more than three times in 30 minutes'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/troubleshooting.md#a-member-is-down
      - alert: EtcdNoLeader
        expr: etcd_server_has_leader{job=~".*(etcd|pintle).*"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ or $labels.pod $labels.instance }} has no leader'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/troubleshooting.md#no-leader
      - alert: EtcdManyLeaderChanges
        expr: increase(etcd_server_leader_changes_seen_total{job=~".*(etcd|pintle).*"}[15m]) > 4
        labels: { severity: warning }
        annotations:
          summary: '{{ or $labels.pod $labels.instance }} has seen more than four leader changes in 15 minutes'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/troubleshooting.md#slow-or-failing-requests
      - alert: EtcdWritesFail
        expr: rate(etcd_server_proposals_failed_total{job=~".*(etcd|pintle).*"}[5m]) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'writes at {{ or $labels.pod $labels.instance }} fail, or their clients give up'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/troubleshooting.md#slow-or-failing-requests
      - alert: EtcdSlowNetwork
        expr: |-
          histogram_quantile(0.5, rate(
            etcd_network_peer_round_trip_time_seconds_bucket{job=~".*(etcd|pintle).*"}[5m])) > 0.15
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'round trips from {{ or $labels.pod $labels.instance }} to {{ $labels.To }} take over 150 ms'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/troubleshooting.md#slow-or-failing-requests
      - alert: EtcdFewFileDescriptors
        expr: |-
          process_open_fds{job=~".*(etcd|pintle).*"}
          > 0.8 * process_max_fds{job=~".*(etcd|pintle).*"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ or $labels.pod $labels.instance }} uses more than 80% of its file descriptors'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/troubleshooting.md#too-many-connections
      - alert: EtcdSlowDisk
        expr: |-
          histogram_quantile(0.99, rate(
            etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*(etcd|pintle).*"}[5m])) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '1% of the syncs of {{ or $labels.pod $labels.instance }} take over 250 ms'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/troubleshooting.md#a-slow-or-stalled-disk
      - alert: EtcdDiskStalled
        expr: |-
          pintle_disk_stalled{job=~".*(etcd|pintle).*"} == 1
          or increase(pintle_disk_stalls_total{job=~".*(etcd|pintle).*"}[15m]) > 2
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: 'the disk of {{ or $labels.pod $labels.instance }} hangs, or keeps doing so'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/troubleshooting.md#a-slow-or-stalled-disk
      - alert: EtcdDiskNearlyFull
        expr: pintle_disk_space_low{job=~".*(etcd|pintle).*"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'a disk of {{ or $labels.pod $labels.instance }} is nearly full; at 100%, the member stops'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/troubleshooting.md#a-full-disk
      - alert: EtcdQuotaNearlyUsedUp
        expr: |-
          pintle_quota_used_bytes{job=~".*(etcd|pintle).*"}
          > 0.85 * (etcd_server_quota_backend_bytes{job=~".*(etcd|pintle).*"} > 0)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ or $labels.pod $labels.instance }} uses more than 85% of its quota; at 100%, writes fail'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/quota.md#free-space
      - alert: EtcdPrefixNearlyFull
        expr: max by (namespace, job, prefix) (pintle_prefix_used_ratio{job=~".*(etcd|pintle).*"}) >= 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'the prefix {{ $labels.prefix }} of {{ $labels.job }} uses 80% of its quota or more'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/prefixes.md#when-a-prefix-is-full
      - alert: EtcdQuotaFileInvalid
        expr: pintle_quota_file_valid{job=~".*(etcd|pintle).*"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: '{{ or $labels.pod $labels.instance }} cannot use its quota file, and would not start with it'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/prefixes.md#change-the-rules
      - alert: EtcdAlarmNoSpace
        expr: |-
          max by (namespace, job) (
            etcd_debugging_server_alarms{job=~".*(etcd|pintle).*", alarm_type="NOSPACE"}) == 1
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.job }} has used up its quota, and refuses writes'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/quota.md#free-space
      - alert: EtcdAlarmCorrupt
        expr: |-
          max by (namespace, job, server_id) (
            etcd_debugging_server_alarms{job=~".*(etcd|pintle).*", alarm_type="CORRUPT"}) == 1
        labels: { severity: critical }
        annotations:
          summary: 'members of {{ $labels.job }} have different data'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/troubleshooting.md#different-or-damaged-data
      - alert: EtcdClusterCameBackEmpty
        expr: |-
          max by (namespace, job) (etcd_debugging_mvcc_current_revision{job=~".*(etcd|pintle).*"})
          < 0.5 * max by (namespace, job) (
            max_over_time(etcd_debugging_mvcc_current_revision{job=~".*(etcd|pintle).*"}[6h]))
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'the revision of {{ $labels.job }} has gone back: its data is lost'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/troubleshooting.md#all-members-are-down
      - alert: EtcdRaftLogLost
        expr: pintle_server_raft_log_lost{job=~".*(etcd|pintle).*"} == 1
        labels: { severity: critical }
        annotations:
          summary: '{{ or $labels.pod $labels.instance }} has lost a part of its raft log and does not vote'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/troubleshooting.md#different-or-damaged-data
      # A process that starts on an empty disk has 1 at its first scrape, which is no increase.
      - alert: EtcdMemberReplaced
        expr: |-
          pintle_member_rejoins_total{job=~".*(etcd|pintle).*"} > 0
          and (
            time() - process_start_time_seconds{job=~".*(etcd|pintle).*"} < 1800
            or increase(pintle_member_rejoins_total{job=~".*(etcd|pintle).*"}[30m]) > 0
          )
        labels: { severity: warning }
        annotations:
          summary: '{{ or $labels.pod $labels.instance }} has replaced itself: its data was lost or damaged'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/troubleshooting.md#a-member-has-replaced-itself
      - alert: EtcdMemberWaiting
        expr: pintle_member_waiting{job=~".*(etcd|pintle).*"} == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: '{{ or $labels.pod $labels.instance }} has no data, and cannot join its cluster'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/troubleshooting.md#a-member-waits
      - alert: EtcdCannotRejoin
        expr: pintle_member_rejoin_ready{job=~".*(etcd|pintle).*"} == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: '{{ or $labels.pod $labels.instance }} is not promoted, or would not be able to rejoin after a loss of its data'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/troubleshooting.md#a-member-waits
      - alert: EtcdBackupOld
        expr: |-
          time() - max by (namespace, job, target) (
            pintle_backup_last_timestamp_seconds{job=~".*(etcd|pintle).*"}) > 180
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'no member uploads to {{ $labels.target }}'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/troubleshooting.md#backups-fail
      # The other alerts about backups are silent once no member has a target.
      - alert: EtcdBackupsEnded
        expr: |-
          max by (namespace, job) (last_over_time(pintle_backup_shipping{job=~".*(etcd|pintle).*"}[7d]))
          unless max by (namespace, job) (pintle_backup_shipping{job=~".*(etcd|pintle).*"})
          and max by (namespace, job) (etcd_server_has_leader{job=~".*(etcd|pintle).*"}) == 1
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.job }} has made backups, but no member that runs has --backup-url now'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/troubleshooting.md#backups-fail
      - alert: EtcdBackupBehind
        expr: |-
          max by (namespace, job, target) (
            pintle_backup_overdue_seconds{job=~".*(etcd|pintle).*"}) > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'the latest writes cannot be restored from {{ $labels.target }}'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/troubleshooting.md#backups-fail
      - alert: EtcdBackupNotRestorable
        expr: |-
          max by (namespace, job, target) (
            pintle_backup_disputed{job=~".*(etcd|pintle).*"}
            + pintle_backup_unreadable{job=~".*(etcd|pintle).*"}) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: 'a restore from {{ $labels.target }} may fail, or return the data of another cluster'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/troubleshooting.md#backups-fail
      - alert: EtcdBackupGap
        expr: increase(pintle_backup_gaps_total{job=~".*(etcd|pintle).*"}[30m]) > 0
        labels: { severity: warning }
        annotations:
          summary: '{{ or $labels.pod $labels.instance }} has missed writes for {{ $labels.target }}'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/troubleshooting.md#backups-fail
      - alert: EtcdBackupRehearsalFailed
        expr: increase(pintle_backup_verify_failures_total{job=~".*(etcd|pintle).*"}[1d]) > 0
        labels: { severity: critical }
        annotations:
          summary: 'a restore from {{ $labels.target }} has failed'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/troubleshooting.md#backups-fail
      - alert: EtcdBackupRehearsalSkipped
        expr: increase(pintle_backup_verify_skips_total{job=~".*(etcd|pintle).*"}[1d]) > 0
        labels: { severity: warning }
        annotations:
          summary: 'no restore from {{ $labels.target }} could be rehearsed'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/troubleshooting.md#backups-fail
      # 30 days before, or a fifth of the lifetime: short ones are renewed at a third.
      - alert: EtcdCertificateExpires
        expr: |-
          pintle_tls_certificate_not_after_seconds{job=~".*(etcd|pintle).*"} - time()
          < clamp_max((
            pintle_tls_certificate_not_after_seconds{job=~".*(etcd|pintle).*"}
            - pintle_tls_certificate_not_before_seconds{job=~".*(etcd|pintle).*"}
          ) / 5, 30 * 86400)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.file }} of {{ or $labels.pod $labels.instance }} expires soon, or has expired'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/certificates.md#renew
      # A member still counts a certificate for ten minutes after its last connection.
      - alert: EtcdClientCertificateExpires
        expr: max by (namespace, job) (pintle_tls_client_certificates_expiring{job=~".*(etcd|pintle).*"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: 'the certificate of a client of {{ $labels.job }} expires soon; `pintle diagnose` names it'
          runbook_url: file:///usr/share/doc/pintle/docs/operate/certificates.md#renew
