# Prometheus alerts for Keld nodes (`/metrics`). The `do` annotation suggests the next step.
# They expect a job named keld; `promtool test rules alerts.test.yml` tests them.
groups:
  - name: keld
    rules:
      - alert: KeldNodeDown
        expr: up{job="keld"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is down"
          do: "check its log and restart it; `keld cluster health` against another node shows the affected partitions"
      # Findings are aggregated over instances, because another broker can take over the check.
      - alert: KeldHealthCritical
        expr: max without (instance, pod) (keld_health_findings{severity="critical"}) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "critical health findings of the kind {{ $labels.kind }}: {{ $value }}"
          do: "`keld cluster health` shows each finding and its fix"
      - alert: KeldHealthWarning
        expr: max without (instance, pod) (keld_health_findings{severity="warning"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "health warnings of the kind {{ $labels.kind }}: {{ $value }}"
          do: "`keld cluster health` shows each finding and its fix"
      - alert: KeldHealthUnknown
        expr: keld_health_check_success == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot check the cluster's health"
          do: "read its log, and check that its principal is in `super.users`"
      - alert: KeldQuorumLost
        expr: keld_quorum_has_leader == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has no active controller"
          do: "start a majority of the controllers, and check that they reach each other"
      - alert: KeldWritesRefused
        expr: keld_under_min_isr_partitions > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "partitions below min.insync.replicas on {{ $labels.instance }}: {{ $value }}"
          do: "`keld cluster health` shows which brokers are missing"
      - alert: KeldPartitionsOffline
        expr: keld_offline_partitions > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "offline partitions on {{ $labels.instance }}: {{ $value }}"
          do: "`keld cluster health` lists the partitions and how to recover them"
      - alert: KeldDirectoryOffline
        expr: keld_directory_online == 0
        labels: { severity: critical }
        annotations:
          summary: "log directory {{ $labels.directory }} of {{ $labels.instance }} failed"
          do: "repair the disk and restart the node, or reassign its replicas with `keld cluster drain`"
      - alert: KeldRecordsCut
        expr: increase(keld_unclean_truncations_total[15m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} truncated committed records"
          do: "an out-of-sync replica became leader: check `unclean.leader.election.enable`"
      - alert: KeldReplicasOutOfSync
        expr: keld_under_replicated_partitions > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "under-replicated partitions led by {{ $labels.instance }}: {{ $value }}"
          do: "`keld cluster health` shows which broker lags, and `keld why TOPIC` shows since when"
      - alert: KeldDiskNearlyFull
        expr: keld_directory_usable_bytes / keld_directory_total_bytes < 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "the volume of {{ $labels.directory }} on {{ $labels.instance }} has {{ $value | humanizePercentage }} free space"
          do: "`keld topic usage` shows the largest topics: shorten their retention, or add space"
      - alert: KeldDiskFullSoon
        expr: >-
          predict_linear(keld_directory_usable_bytes[6h], 24 * 3600) < 0
          and keld_directory_usable_bytes / keld_directory_total_bytes < 0.4
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "the volume of {{ $labels.directory }} on {{ $labels.instance }} will be full within a day"
          do: "`keld topic usage --watch` shows which topics grow"
      - alert: KeldSlowWrites
        expr: >-
          histogram_quantile(0.99, sum by (instance, le) (rate(keld_request_seconds_bucket{api="Produce"}[5m]))) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "p99 produce latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          do: "`keld why TOPIC` shows where the requests spend their time"
      - alert: KeldMemoryShort
        expr: keld_request_memory_bytes / keld_request_memory_max_bytes > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its request memory"
          do: "look for slow consumers or very large requests, or raise `queued.max.request.bytes`"
      # Lag is aggregated over instances, because it moves with the group's coordinator.
      # A group that catches up, or reads records with old timestamps, does not fall further behind.
      - alert: KeldConsumerFallingBehind
        expr: >-
          max by (job, group, topic) (keld_group_lag_seconds) > 300
          and max by (job, group, topic) (min_over_time(keld_group_lag_seconds[2m]))
            > max by (job, group, topic) (max_over_time(keld_group_lag_seconds[2m] offset 10m))
          and max by (job, group, topic) (keld_group_active) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "group {{ $labels.group }} is {{ $value | humanizeDuration }} behind in {{ $labels.topic }}, and falls further behind"
          do: "`keld group explain GROUP` finds the cause"
      - alert: KeldConsumerStopped
        expr: >-
          max by (job, group, topic) (keld_group_lag_seconds{group!~"console-(share-)?consumer.*"}) > 300
          and max by (job, group, topic) (max_over_time(keld_group_active[6h])) == 1
          and on (job, group) max by (job, group) (keld_group_active) == 0
          and on (job, group) max by (job, group) (keld_group_members) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "group {{ $labels.group }} has no members and is {{ $value | humanizeDuration }} behind in {{ $labels.topic }}"
          do: "start its consumers, or remove it with `keld group delete GROUP`"
      # A partition without a committed offset has no lag, but its end offset can still grow.
      - alert: KeldConsumerNeverCommits
        expr: >-
          max by (job, group, topic) (keld_group_uncommitted_end_offsets{group!~"console-consumer.*"})
            > max by (job, group, topic) (min_over_time(keld_group_uncommitted_end_offsets[1h]))
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "group {{ $labels.group }} has never committed in partitions of {{ $labels.topic }} that receive records"
          do: "`keld group explain GROUP` finds the cause"
      - alert: KeldLagIncomplete
        expr: keld_group_lag_omitted_series > 0 or keld_group_lag_unknown_partitions > 0
        for: 30m
        labels: { severity: info }
        annotations:
          summary: "{{ $labels.instance }} does not export the lag of all groups"
          do: "raise `keld.metrics.lag.max.series` if `keld_group_lag_omitted_series` is above 0; otherwise run `keld cluster health`"
      - alert: KeldMirrorBehind
        expr: keld_mirror_lag_seconds > 300
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "a mirror on {{ $labels.instance }} is {{ $value | humanizeDuration }} behind its source"
          do: "`keld link list` shows the link's state and errors"
      - alert: KeldCertificateExpiring
        expr: >-
          keld_certificate_expiry_timestamp_seconds{role!="crl"} - time() < 30 * 86400
          unless keld_certificate_expiry_timestamp_seconds - time() >= keld_certificate_notice_seconds
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.role }} certificate {{ $labels.subject }} on {{ $labels.instance }} expires within 30 days"
          do: "renew it in {{ $labels.source }}; `keld cluster health` shows the date"
      - alert: KeldRevocationListOverdue
        expr: keld_certificate_expiry_timestamp_seconds{role="crl"} < time()
        labels: { severity: warning }
        annotations:
          summary: "the revocation list of {{ $labels.subject }} on {{ $labels.instance }} has expired"
          do: "replace {{ $labels.source }} with the CA's current list"
      - alert: KeldAuditIncomplete
        expr: increase(keld_audit_dropped_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "the audit log of {{ $labels.instance }} dropped events ({{ $labels.place }})"
          do: "the audit file or topic is slow or not writable: check the node's log"
