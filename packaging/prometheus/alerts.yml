# Alerts on the metrics of Keld's nodes (`/metrics`), each with what to do.
# They expect a job named keld; `promtool test rules alerts.test.yml` tries them.
groups:
  - name: keld
    rules:
      - alert: KeldNodeDown
        expr: up{job="keld"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          do: "start it, or look into its log; `keld cluster health` at another node says what misses it"
      - alert: KeldPartitionsOffline
        expr: keld_offline_partitions > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.instance }} cannot be used"
          do: "`keld cluster health` names them and what brings them back"
      - alert: KeldDirectoryOffline
        expr: keld_directory_online == 0
        labels: { severity: critical }
        annotations:
          summary: "log directory {{ $labels.directory }} of {{ $labels.instance }} failed"
          do: "repair the disk and restart the node, or move its replicas away: `keld cluster drain`"
      - alert: KeldRecordsCut
        expr: increase(keld_unclean_truncations_total[15m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cut records that it held for committed"
          do: "a leader without all records was elected: see `unclean.leader.election.enable`"
      - alert: KeldReplicasOutOfSync
        expr: keld_under_replicated_partitions > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions that {{ $labels.instance }} leads have replicas out of sync"
          do: "`keld cluster health` says which broker is behind, and `keld why` since when"
      - alert: KeldDiskNearlyFull
        expr: keld_directory_usable_bytes / keld_directory_total_bytes < 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "the volume of {{ $labels.directory }} on {{ $labels.instance }} has {{ $value | humanizePercentage }} left"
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
          summary: "one of 100 writes to {{ $labels.instance }} takes longer than {{ $value | humanizeDuration }}"
          do: "`keld why TOPIC` says what they wait for"
      - alert: KeldMemoryShort
        expr: keld_request_memory_bytes / keld_request_memory_max_bytes > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "requests and answers hold {{ $value | humanizePercentage }} of the memory that {{ $labels.instance }} has for them"
          do: "slow readers or very large requests: `queued.max.request.bytes` bounds it"
      - alert: KeldMirrorBehind
        expr: keld_mirror_lag_seconds > 300
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "a mirror on {{ $labels.instance }} is {{ $value | humanizeDuration }} behind its source"
          do: "`keld link list` says what is wrong"
      - alert: KeldAuditIncomplete
        expr: increase(keld_audit_dropped_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "the audit log of {{ $labels.instance }} lacks events ({{ $labels.place }})"
          do: "its file or topic is too slow, or cannot be written to: the node's log says why"
