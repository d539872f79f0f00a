# Incidents in which a region loses its links, written by hand, with all alerts that fire at any time during each.
#
# `promtool test rules` runs this file. A name that begins with an incident of tests/interop/incidents.txt checks its row.

rule_files: [../../../cluster/deploy/helm/alerts.yaml]
evaluation_interval: 30s

tests:
  - name: The machine is down. It boots after 10 minutes, and its node needs 3 more to catch up.
    interval: 1m
    input_series:
      - { series: 'playmark_build_info{instance="eu-1",node_region="eu",node_cluster="tv"}', values: 1x10 stale _x9 1x20 }
      - { series: 'up{job="playmark",instance="eu-1"}', values: 1x10 0x9 1x20 }
      - { series: 'playmark_ready{instance="eu-1"}', values: 1x10 stale _x9 0x2 1x17 }
      - { series: 'playmark_heartbeats_total{instance="eu-1"}', values: 0+6000x10 stale _x9 0x2 6000+6000x17 }
      - { series: 'probe_success{job="playmark-probe",instance="eu-1"}', values: 1x10 0x9 1x20 }
      - { series: 'probe_http_status_code{job="playmark-probe",instance="eu-1"}', values: 200x10 0x9 200x20 }
      - { series: 'up{job="playmark-monitoring",instance="eu-1",service="prometheus"}', values: 1x10 0x9 1x20 }
      - { series: 'playmark_build_info{instance="us-1",node_region="us",node_cluster="tv"}', values: 1x40 }
      - { series: 'up{job="playmark",instance="us-1"}', values: 1x40 }
      - { series: 'playmark_peer_up{instance="us-1",peer="eu-1",peer_region="eu"}', values: 1x10 0x9 1x20 }
      - { series: 'playmark_replication_lag_seconds{instance="us-1",peer_region="eu"}', values: 0x10 60+60x9 0x20 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 35m
        exp_samples:
          - { labels: '{alertname="PlaymarkRegionDisconnected",node_cluster="tv",peer_region="eu"}', value: 1 }

  - name: A partition isolates the region. This Prometheus is outside of it, in `us`.
    interval: 1m
    input_series:
      - { series: 'playmark_build_info{instance="eu-1",node_region="eu",node_cluster="tv"}', values: 1x10 stale _x9 1x10 }
      - { series: 'up{job="playmark",instance="eu-1"}', values: 1x10 0x9 1x10 }
      - { series: 'playmark_heartbeats_total{instance="eu-1"}', values: 0+6000x10 stale _x9 126000+6000x10 }
      - { series: 'probe_success{job="playmark-probe",instance="eu-1"}', values: 1x10 0x9 1x10 }
      - { series: 'probe_http_status_code{job="playmark-probe",instance="eu-1"}', values: 200x10 0x9 200x10 }
      - { series: 'playmark_build_info{instance="us-1",node_region="us",node_cluster="tv"}', values: 1x30 }
      - { series: 'up{job="playmark",instance="us-1"}', values: 1x30 }
      - { series: 'playmark_peer_up{instance="us-1",peer="eu-1",peer_region="eu"}', values: 1x10 0x9 1x10 }
      - { series: 'playmark_replication_lag_seconds{instance="us-1",peer_region="eu"}', values: 0x10 60+60x9 0x10 }
      - { series: 'playmark_build_info{instance="ap-1",node_region="ap",node_cluster="tv"}', values: 1x30 }
      - { series: 'up{job="playmark",instance="ap-1"}', values: 1x30 }
      - { series: 'playmark_peer_up{instance="ap-1",peer="eu-1",peer_region="eu"}', values: 1x10 0x9 1x10 }
      - { series: 'playmark_replication_lag_seconds{instance="ap-1",peer_region="eu"}', values: 0x10 60+60x9 0x10 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 24m
        exp_samples:
          - { labels: '{alertname="PlaymarkRegionDisconnected",node_cluster="tv",peer_region="eu"}', value: 1 }
    alert_rule_test:
      - eval_time: 13m
        alertname: PlaymarkRegionDisconnected
        exp_alerts:
          - exp_labels: { node_cluster: tv, peer_region: eu, severity: critical }
            exp_annotations:
              summary: "A partition separates eu from ap and us, or eu is down. Viewers may resume at stale positions."
              runbook: docs/operations/runbooks.md#playmarkregiondisconnected

  - name: A partition isolates the region. This Prometheus is inside of it, in `eu`.
    interval: 1m
    input_series:
      - { series: 'playmark_build_info{instance="eu-1",node_region="eu",node_cluster="tv"}', values: 1x30 }
      - { series: 'up{job="playmark",instance="eu-1"}', values: 1x30 }
      - { series: 'playmark_peer_up{instance="eu-1",peer="us-1",peer_region="us"}', values: 1x10 0x9 1x10 }
      - { series: 'playmark_replication_lag_seconds{instance="eu-1",peer_region="us"}', values: 0x10 60+60x9 0x10 }
      - { series: 'playmark_peer_up{instance="eu-1",peer="ap-1",peer_region="ap"}', values: 1x10 0x9 1x10 }
      - { series: 'playmark_replication_lag_seconds{instance="eu-1",peer_region="ap"}', values: 0x10 60+60x9 0x10 }
      - { series: 'playmark_build_info{instance="us-1",node_region="us",node_cluster="tv"}', values: 1x10 stale _x9 1x10 }
      - { series: 'up{job="playmark",instance="us-1"}', values: 1x10 0x9 1x10 }
      - { series: 'playmark_heartbeats_total{instance="us-1"}', values: 0+6000x10 stale _x9 126000+6000x10 }
      - { series: 'probe_success{job="playmark-probe",instance="us-1"}', values: 1x10 0x9 1x10 }
      - { series: 'probe_http_status_code{job="playmark-probe",instance="us-1"}', values: 200x10 0x9 200x10 }
      - { series: 'playmark_build_info{instance="ap-1",node_region="ap",node_cluster="tv"}', values: 1x10 stale _x9 1x10 }
      - { series: 'up{job="playmark",instance="ap-1"}', values: 1x10 0x9 1x10 }
      - { series: 'playmark_heartbeats_total{instance="ap-1"}', values: 0+6000x10 stale _x9 126000+6000x10 }
      - { series: 'probe_success{job="playmark-probe",instance="ap-1"}', values: 1x10 0x9 1x10 }
      - { series: 'probe_http_status_code{job="playmark-probe",instance="ap-1"}', values: 200x10 0x9 200x10 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 24m
        exp_samples:
          - { labels: '{alertname="PlaymarkRegionDisconnected",node_cluster="tv",peer_region="ap"}', value: 1 }
          - { labels: '{alertname="PlaymarkRegionDisconnected",node_cluster="tv",peer_region="us"}', value: 1 }
    alert_rule_test:
      - eval_time: 13m
        alertname: PlaymarkRegionDisconnected
        exp_alerts:
          - exp_labels: { node_cluster: tv, peer_region: ap, severity: critical }
            exp_annotations:
              summary: "A partition separates ap from eu, or ap is down. Viewers may resume at stale positions."
              runbook: docs/operations/runbooks.md#playmarkregiondisconnected
          - exp_labels: { node_cluster: tv, peer_region: us, severity: critical }
            exp_annotations:
              summary: "A partition separates us from eu, or us is down. Viewers may resume at stale positions."
              runbook: docs/operations/runbooks.md#playmarkregiondisconnected

  - name: A partition isolates the region. It has two nodes, and this Prometheus has no probes.
    interval: 1m
    input_series:
      - { series: 'playmark_build_info{instance="eu-1",node_region="eu",node_cluster="tv"}', values: 1x10 stale _x9 1x10 }
      - { series: 'up{job="playmark",instance="eu-1"}', values: 1x10 0x9 1x10 }
      - { series: 'playmark_heartbeats_total{instance="eu-1"}', values: 0+6000x10 stale _x9 126000+6000x10 }
      - { series: 'playmark_build_info{instance="eu-2",node_region="eu",node_cluster="tv"}', values: 1x10 stale _x9 1x10 }
      - { series: 'up{job="playmark",instance="eu-2"}', values: 1x10 0x9 1x10 }
      - { series: 'playmark_heartbeats_total{instance="eu-2"}', values: 0+6000x10 stale _x9 126000+6000x10 }
      - { series: 'playmark_build_info{instance="us-1",node_region="us",node_cluster="tv"}', values: 1x30 }
      - { series: 'up{job="playmark",instance="us-1"}', values: 1x30 }
      - { series: 'playmark_peer_up{instance="us-1",peer="eu-1",peer_region="eu"}', values: 1x10 0x9 1x10 }
      - { series: 'playmark_replication_lag_seconds{instance="us-1",peer_region="eu"}', values: 0x10 60+60x9 0x10 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 24m
        exp_samples:
          - { labels: '{alertname="PlaymarkRegionDisconnected",node_cluster="tv",peer_region="eu"}', value: 1 }

  - name: A stopped load balancer does not hide a partition of the links.
    interval: 1m
    input_series:
      - { series: 'playmark_build_info{instance="eu-1",node_region="eu",node_cluster="tv"}', values: 1x30 }
      - { series: 'up{job="playmark",instance="eu-1"}', values: 1x30 }
      - { series: 'probe_success{job="playmark-probe",instance="eu-1"}', values: 0x30 }
      - { series: 'probe_http_status_code{job="playmark-probe",instance="eu-1"}', values: 0x30 }
      - { series: 'playmark_build_info{instance="us-1",node_region="us",node_cluster="tv"}', values: 1x30 }
      - { series: 'up{job="playmark",instance="us-1"}', values: 1x30 }
      - { series: 'playmark_peer_up{instance="us-1",peer="eu-1",peer_region="eu"}', values: 1x10 0x9 1x10 }
      - { series: 'playmark_replication_lag_seconds{instance="us-1",peer_region="eu"}', values: 0x10 60+60x9 0x10 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 24m
        exp_samples:
          - { labels: '{alertname="PlaymarkRegionDisconnected",node_cluster="tv",peer_region="eu"}', value: 1 }
          - { labels: '{alertname="PlaymarkUnreachable",instance="eu-1"}', value: 1 }

  - name: One of the two machines of a region is silent.
    interval: 1m
    input_series:
      - { series: 'playmark_build_info{instance="eu-1",node_region="eu",node_cluster="tv"}', values: 1x10 stale _x9 1x10 }
      - { series: 'up{job="playmark",instance="eu-1"}', values: 1x10 0x9 1x10 }
      - { series: 'playmark_heartbeats_total{instance="eu-1"}', values: 0+6000x10 stale _x9 126000+6000x10 }
      - { series: 'probe_success{job="playmark-probe",instance="eu-1"}', values: 1x10 0x9 1x10 }
      - { series: 'probe_http_status_code{job="playmark-probe",instance="eu-1"}', values: 200x10 0x9 200x10 }
      - { series: 'playmark_build_info{instance="eu-2",node_region="eu",node_cluster="tv"}', values: 1x30 }
      - { series: 'up{job="playmark",instance="eu-2"}', values: 1x30 }
      - { series: 'playmark_heartbeats_total{instance="eu-2"}', values: 0+6000x30 }
      - { series: 'playmark_build_info{instance="us-1",node_region="us",node_cluster="tv"}', values: 1x30 }
      - { series: 'up{job="playmark",instance="us-1"}', values: 1x30 }
      - { series: 'playmark_peer_up{instance="us-1",peer="eu-1",peer_region="eu"}', values: 1x10 0x9 1x10 }
      - { series: 'playmark_peer_up{instance="us-1",peer="eu-2",peer_region="eu"}', values: 1x30 }
      - { series: 'playmark_replication_lag_seconds{instance="us-1",peer_region="eu"}', values: 0x30 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 24m
        exp_samples:
          - { labels: '{alertname="PlaymarkNodeUnavailable",instance="eu-1"}', value: 1 }
    alert_rule_test:
      - eval_time: 13m
        alertname: PlaymarkNodeUnavailable
        exp_alerts:
          - exp_labels: { instance: eu-1, severity: critical }
            exp_annotations:
              summary: "eu-1 is unavailable, so players must use other nodes. It is not responding."
              runbook: docs/operations/runbooks.md#playmarknodeunavailable

  - name: The file system is read-only. The node closes its links until it has reopened its store, after 10 minutes.
    interval: 1m
    input_series:
      - { series: 'playmark_build_info{instance="eu-1",node_region="eu",node_cluster="tv"}', values: 1x30 }
      - { series: 'up{job="playmark",instance="eu-1"}', values: 1x30 }
      - { series: 'playmark_ready{instance="eu-1"}', values: 1x10 0x9 1x10 }
      - { series: 'playmark_store_failed{instance="eu-1"}', values: 0x10 1x9 0x10 }
      - { series: 'playmark_heartbeats_total{instance="eu-1"}', values: 0+6000x10 60000x9 66000+6000x10 }
      - { series: 'probe_success{job="playmark-probe",instance="eu-1"}', values: 1x30 }
      - { series: 'probe_http_status_code{job="playmark-probe",instance="eu-1"}', values: 200x30 }
      - { series: 'playmark_build_info{instance="us-1",node_region="us",node_cluster="tv"}', values: 1x30 }
      - { series: 'up{job="playmark",instance="us-1"}', values: 1x30 }
      - { series: 'playmark_peer_up{instance="us-1",peer="eu-1",peer_region="eu"}', values: 1x10 0x9 1x10 }
      - { series: 'playmark_replication_lag_seconds{instance="us-1",peer_region="eu"}', values: 0x10 60+60x9 0x10 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 24m
        exp_samples:
          - { labels: '{alertname="PlaymarkNodeUnavailable",instance="eu-1"}', value: 1 }
      # The alert never began again.
      - expr: changes(ALERTS_FOR_STATE{alertname="PlaymarkNodeUnavailable"}[1h]) > 0
        eval_time: 24m
        exp_samples: []
    alert_rule_test:
      - eval_time: 12m
        alertname: PlaymarkNodeUnavailable
        exp_alerts:
          - exp_labels: { instance: eu-1, severity: critical }
            exp_annotations:
              summary: "eu-1 is unavailable, so players must use other nodes. Its disk is failing."
              runbook: docs/operations/runbooks.md#playmarknodeunavailable

  - name: One link is dead, and `ap` relays its writes. This Prometheus scrapes only `us`.
    interval: 1m
    input_series:
      - { series: 'playmark_build_info{instance="us-1",node_region="us",node_cluster="tv"}', values: 1x40 }
      - { series: 'up{job="playmark",instance="us-1"}', values: 1x40 }
      - { series: 'playmark_peer_up{instance="us-1",peer="eu-1",peer_region="eu"}', values: 1x10 0x30 }
      - { series: 'playmark_peer_relayed{instance="us-1",peer="eu-1",peer_region="eu"}', values: 0x10 1x30 }
      - { series: 'playmark_replication_lag_seconds{instance="us-1",peer_region="eu"}', values: 0x40 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 35m
        exp_samples: []
