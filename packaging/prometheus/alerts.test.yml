# Each alert fires when it should, and none where all is well. `promtool test rules` runs this.
rule_files:
  - alerts.yml
evaluation_interval: 1m

tests:
  - name: all is well
    interval: 1m
    input_series:
      - { series: 'up{job="keld", instance="a"}', values: '1x120' }
      - { series: 'keld_health_findings{instance="a", kind="balance", severity="note"}', values: '1x120' }
      - { series: 'keld_health_check_success{instance="a"}', values: '1x120' }
      - { series: 'keld_quorum_has_leader{instance="a"}', values: '1x120' }
      - { series: 'keld_under_min_isr_partitions{instance="a"}', values: '0x120' }
      - { series: 'keld_certificate_expiry_timestamp_seconds{instance="b", role="own"}', values: '604800x120' }
      - { series: 'keld_certificate_notice_seconds{instance="b", role="own"}', values: '151200x120' }
      - { series: 'keld_offline_partitions{instance="a"}', values: '0x120' }
      - { series: 'keld_under_replicated_partitions{instance="a"}', values: '0 0 3 0x117' }
      - { series: 'keld_directory_online{instance="a", directory="/d"}', values: '1x120' }
      - { series: 'keld_directory_usable_bytes{instance="a", directory="/d"}', values: '900x120' }
      - { series: 'keld_directory_total_bytes{instance="a", directory="/d"}', values: '1000x120' }
      - { series: 'keld_unclean_truncations_total{instance="a"}', values: '1x120' }
      - { series: 'keld_request_seconds_bucket{instance="a", api="Produce", le="0.1024"}', values: '0+100x120' }
      - { series: 'keld_request_seconds_bucket{instance="a", api="Produce", le="+Inf"}', values: '0+100x120' }
      - { series: 'keld_request_memory_bytes{instance="a"}', values: '10x120' }
      - { series: 'keld_request_memory_max_bytes{instance="a"}', values: '100x120' }
      - { series: 'keld_mirror_lag_seconds{instance="a"}', values: '2x120' }
      - { series: 'keld_certificate_expiry_timestamp_seconds{instance="a", role="own"}', values: '2678400x120' }
      - { series: 'keld_certificate_expiry_timestamp_seconds{instance="a", role="crl"}', values: '86400x120' }
      - { series: 'keld_audit_dropped_total{instance="a", place="file"}', values: '5x120' }
    promql_expr_test:
      - expr: 'count(ALERTS{alertstate="firing"}) or vector(0)'
        eval_time: 2h
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: all that can go wrong
    interval: 1m
    input_series:
      - { series: 'up{job="keld", instance="b"}', values: '0x480' }
      - { series: 'keld_health_findings{instance="a", kind="cluster", severity="critical"}', values: '1x480' }
      - { series: 'keld_health_findings{instance="a", kind="tiering", severity="warning"}', values: '1x480' }
      - { series: 'keld_health_check_success{instance="a"}', values: '0x480' }
      - { series: 'keld_quorum_has_leader{instance="a"}', values: '0x480' }
      - { series: 'keld_under_min_isr_partitions{instance="a"}', values: '2x480' }
      - { series: 'keld_offline_partitions{instance="a"}', values: '2x480' }
      - { series: 'keld_under_replicated_partitions{instance="a"}', values: '7x480' }
      - { series: 'keld_directory_online{instance="a", directory="/d"}', values: '0x480' }
      - { series: 'keld_directory_usable_bytes{instance="a", directory="/full"}', values: '50x480' }
      - { series: 'keld_directory_total_bytes{instance="a", directory="/full"}', values: '1000x480' }
      - { series: 'keld_directory_usable_bytes{instance="a", directory="/soon"}', values: '700-1x480' }
      - { series: 'keld_directory_total_bytes{instance="a", directory="/soon"}', values: '1000x480' }
      - { series: 'keld_unclean_truncations_total{instance="a"}', values: '0+1x480' }
      - { series: 'keld_request_seconds_bucket{instance="a", api="Produce", le="0.8192"}', values: '0+10x480' }
      - { series: 'keld_request_seconds_bucket{instance="a", api="Produce", le="1.6384"}', values: '0+100x480' }
      - { series: 'keld_request_seconds_bucket{instance="a", api="Produce", le="+Inf"}', values: '0+100x480' }
      - { series: 'keld_request_memory_bytes{instance="a"}', values: '95x480' }
      - { series: 'keld_request_memory_max_bytes{instance="a"}', values: '100x480' }
      - { series: 'keld_mirror_lag_seconds{instance="a"}', values: '900x480' }
      - { series: 'keld_certificate_expiry_timestamp_seconds{instance="a", role="own", subject="CN=a", source="node.jks"}', values: '2505600x480' }
      - { series: 'keld_certificate_expiry_timestamp_seconds{instance="a", role="crl"}', values: '3600x480' }
      - { series: 'keld_audit_dropped_total{instance="a", place="file"}', values: '0+3x480' }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 8h
        exp_samples:
          - { labels: '{alertname="KeldNodeDown"}', value: 1 }
          - { labels: '{alertname="KeldHealthCritical"}', value: 1 }
          - { labels: '{alertname="KeldHealthWarning"}', value: 1 }
          - { labels: '{alertname="KeldHealthUnknown"}', value: 1 }
          - { labels: '{alertname="KeldQuorumLost"}', value: 1 }
          - { labels: '{alertname="KeldWritesRefused"}', value: 1 }
          - { labels: '{alertname="KeldPartitionsOffline"}', value: 1 }
          - { labels: '{alertname="KeldDirectoryOffline"}', value: 1 }
          - { labels: '{alertname="KeldRecordsCut"}', value: 1 }
          - { labels: '{alertname="KeldReplicasOutOfSync"}', value: 1 }
          - { labels: '{alertname="KeldDiskNearlyFull"}', value: 1 }
          - { labels: '{alertname="KeldDiskFullSoon"}', value: 1 }
          - { labels: '{alertname="KeldSlowWrites"}', value: 1 }
          - { labels: '{alertname="KeldMemoryShort"}', value: 1 }
          - { labels: '{alertname="KeldMirrorBehind"}', value: 1 }
          - { labels: '{alertname="KeldCertificateExpiring"}', value: 1 }
          - { labels: '{alertname="KeldRevocationListOverdue"}', value: 1 }
          - { labels: '{alertname="KeldAuditIncomplete"}', value: 1 }
    alert_rule_test:
      - eval_time: 10m
        alertname: KeldCertificateExpiring
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, role: own, subject: CN=a, source: node.jks }
            exp_annotations:
              summary: "own certificate CN=a on a expires within 30 days"
              do: "renew it in node.jks; `keld cluster health` shows the date"
      - eval_time: 10m
        alertname: KeldReplicasOutOfSync
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations:
              summary: "under-replicated partitions led by a: 7"
              do: "`keld cluster health` shows which broker lags, and `keld why TOPIC` shows since when"

  - name: lag that needs no action
    interval: 1m
    input_series:
      - { series: 'keld_group_lag_seconds{instance="a", group="keeps-up", topic="t"}', values: '2x120' }
      - { series: 'keld_group_active{instance="a", group="keeps-up", topic="t"}', values: '1x120' }
      - { series: 'keld_group_members{instance="a", group="keeps-up"}', values: '3x120' }
      - { series: 'keld_group_lag_seconds{instance="a", group="catches-up", topic="t"}', values: '90000-600x120' }
      - { series: 'keld_group_active{instance="a", group="catches-up", topic="t"}', values: '1x120' }
      - { series: 'keld_group_members{instance="a", group="catches-up"}', values: '3x120' }
      - { series: 'keld_group_lag_seconds{instance="a", group="abandoned", topic="t"}', values: '90000+60x120' }
      - { series: 'keld_group_active{instance="a", group="abandoned", topic="t"}', values: '0x120' }
      - { series: 'keld_group_members{instance="a", group="abandoned"}', values: '0x120' }
      - { series: 'keld_group_lag_seconds{instance="a", group="console-consumer-7", topic="t"}', values: '0+60x120' }
      - { series: 'keld_group_active{instance="a", group="console-consumer-7", topic="t"}', values: '1x5 0x114' }
      - { series: 'keld_group_members{instance="a", group="console-consumer-7"}', values: '1 0x119' }
      - { series: 'keld_group_lag_seconds{instance="a", group="moved-on", topic="old"}', values: '0+60x120' }
      - { series: 'keld_group_active{instance="a", group="moved-on", topic="old"}', values: '1x5 0x114' }
      - { series: 'keld_group_members{instance="a", group="moved-on"}', values: '2x120' }
      - { series: 'keld_group_lag_seconds{instance="a", group="moved-on", topic="new"}', values: '0x120' }
      - { series: 'keld_group_active{instance="a", group="moved-on", topic="new"}', values: '1x120' }
      - { series: 'keld_group_lag_seconds{instance="a", group="leader-down", topic="t"}', values: '2x30 stale _x19 2x68' }
      - { series: 'keld_group_active{instance="a", group="leader-down", topic="t"}', values: '1x120' }
      - { series: 'keld_group_members{instance="a", group="leader-down"}', values: '1x120' }
      - { series: 'keld_group_members{instance="a", group="no-commits"}', values: '1x120' }
      - { series: 'keld_group_lag_unknown_partitions{instance="a"}', values: '0x30 3x20 0x68' }
      - { series: 'keld_group_lag_omitted_series{instance="a"}', values: '0x120' }
    promql_expr_test:
      - expr: 'count(count_over_time(ALERTS{alertstate="firing"}[2h])) or vector(0)'
        eval_time: 2h
        exp_samples: [{ labels: '{}', value: 0 }]

  - name: consumers that are slow or have stopped
    interval: 1m
    input_series:
      # The coordinator of this group moves just before the evaluation.
      - { series: 'keld_group_lag_seconds{instance="a", group="slow", topic="t"}', values: '0+30x38 stale' }
      - { series: 'keld_group_active{instance="a", group="slow", topic="t"}', values: '1x38 stale' }
      - { series: 'keld_group_members{instance="a", group="slow"}', values: '1x38 stale' }
      - { series: 'keld_group_lag_seconds{instance="b", group="slow", topic="t"}', values: '_x39 1170+30x10' }
      - { series: 'keld_group_active{instance="b", group="slow", topic="t"}', values: '_x39 1x10' }
      - { series: 'keld_group_members{instance="b", group="slow"}', values: '_x39 1x10' }
      - { series: 'keld_group_lag_seconds{instance="a", group="crashed", topic="t"}', values: '0x10 60+60x40' }
      - { series: 'keld_group_active{instance="a", group="crashed", topic="t"}', values: '1x15 0x35' }
      - { series: 'keld_group_members{instance="a", group="crashed"}', values: '1x10 0x40' }
      - { series: 'keld_group_lag_omitted_series{instance="a"}', values: '8x50' }
      - { series: 'keld_group_uncommitted_end_offsets{instance="a", group="stuck", topic="t"}', values: '0x10 1x40' }
      - { series: 'keld_group_uncommitted_end_offsets{instance="a", group="at-the-end", topic="t"}', values: '7x50' }
    alert_rule_test:
      - eval_time: 40m
        alertname: KeldConsumerNeverCommits
        exp_alerts:
          - exp_labels: { severity: warning, group: stuck, topic: t }
            exp_annotations:
              summary: "group stuck has never committed in partitions of t that receive records"
              do: "`keld group explain GROUP` finds the cause"
      - eval_time: 40m
        alertname: KeldConsumerFallingBehind
        exp_alerts:
          - exp_labels: { severity: warning, group: slow, topic: t }
            exp_annotations:
              summary: "group slow is 20m 0s behind in t, and falls further behind"
              do: "`keld group explain GROUP` finds the cause"
      - eval_time: 40m
        alertname: KeldConsumerStopped
        exp_alerts:
          - exp_labels: { severity: warning, group: crashed, topic: t }
            exp_annotations:
              summary: "group crashed has no members and is 30m 0s behind in t"
              do: "start its consumers, or remove it with `keld group delete GROUP`"
      - eval_time: 40m
        alertname: KeldLagIncomplete
        exp_alerts:
          - exp_labels: { severity: info, instance: a }
            exp_annotations:
              summary: "a does not export the lag of all groups"
              do: "raise `keld.metrics.lag.max.series` if `keld_group_lag_omitted_series` is above 0; otherwise run `keld cluster health`"
