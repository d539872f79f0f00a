# Incidents and quiet nights, written by hand, with all alerts that fire at any time during each.
#
# `promtool test rules` runs this file. A name that begins with an incident of tests/interop/incidents.txt checks its row.

rule_files: [../../../cluster/deploy/helm/alerts.yaml]
evaluation_interval: 30s

tests:
  - name: The load balancer has stopped. So have the heartbeats of `eu-1`, after 10 minutes.
    interval: 1m
    input_series:
      - { series: 'playmark_build_info{instance="eu-1",node_region="eu",node_cluster="tv"}', values: 1x40 }
      - { series: 'up{job="playmark",instance="eu-1"}', values: 1x40 }
      - { series: 'playmark_heartbeats_total{instance="eu-1"}', values: 0+6000x10 60000x30 }
      - { series: 'probe_success{job="playmark-probe",instance="eu-1"}', values: 1x10 0x30 }
      - { series: 'probe_http_status_code{job="playmark-probe",instance="eu-1"}', values: 200x10 0x30 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PlaymarkUnreachable",instance="eu-1"}', value: 1 }
    alert_rule_test:
      - eval_time: 13m
        alertname: PlaymarkUnreachable
        exp_alerts:
          - exp_labels: { instance: eu-1, severity: critical }
            exp_annotations:
              summary: "Players cannot connect to eu-1. Its load balancer is failing the probe."
              runbook: docs/operations/runbooks.md#playmarkunreachable

  - name: The certificate of HAProxy expires after 70 minutes.
    interval: 1m
    input_series:
      - { series: 'probe_success{job="playmark-probe",instance="eu-1"}', values: 1x80 }
      - { series: 'probe_ssl_earliest_cert_expiry{job="playmark-probe",instance="eu-1"}', values: 4200x80 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 75m
        exp_samples:
          - { labels: '{alertname="PlaymarkCertificateExpires",instance="eu-1",listener="load balancer"}', value: 1 }
          - { labels: '{alertname="PlaymarkUnreachable",instance="eu-1"}', value: 1 }
    alert_rule_test:
      - eval_time: 65m
        alertname: PlaymarkCertificateExpires
        exp_alerts:
          - exp_labels: { instance: eu-1, listener: load balancer, severity: warning }
            exp_annotations:
              summary: "The load balancer certificate for eu-1 expires in 5m 0s."
              runbook: docs/operations/runbooks.md#playmarkcertificateexpires
      - eval_time: 75m
        alertname: PlaymarkUnreachable
        exp_alerts:
          - exp_labels: { instance: eu-1, severity: critical }
            exp_annotations:
              summary: "Players cannot connect to eu-1. Its load balancer's certificate has expired."
              runbook: docs/operations/runbooks.md#playmarkunreachable

  - name: The node's certificate has expired.
    interval: 1m
    input_series:
      - { series: 'playmark_certificate_expires_timestamp_seconds{instance="eu-1",listener="replication"}', values: -30x80 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 65m
        exp_samples:
          - { labels: '{alertname="PlaymarkNodeUnavailable",instance="eu-1"}', value: 1 }
    alert_rule_test:
      - eval_time: 2m
        alertname: PlaymarkNodeUnavailable
        exp_alerts:
          - exp_labels: { instance: eu-1, severity: critical }
            exp_annotations:
              summary: "eu-1 is unavailable, so players must use other nodes. Its certificate has expired."
              runbook: docs/operations/runbooks.md#playmarknodeunavailable

  - name: A node restarts, and catches up for 4 minutes while other regions serve its players.
    interval: 30s
    input_series:
      - { series: 'playmark_build_info{instance="eu-1",node_region="eu",node_cluster="tv"}', values: 1x30 }
      - { series: 'up{job="playmark",instance="eu-1"}', values: 1x30 }
      - { series: 'playmark_ready{instance="eu-1"}', values: 1x14 0x7 1x7 }
      - { series: 'playmark_heartbeats_total{instance="eu-1"}', values: 0+3000x14 0x7 3000+3000x7 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 14m
        exp_samples: []

  - name: A node crashes again and again, and never becomes ready.
    interval: 1m
    input_series:
      - { series: 'up{job="playmark",instance="eu-1"}', values: 1x5 0 1 0 1 0 1 0 1 0 1 0 1 }
      - { series: 'playmark_ready{instance="eu-1"}', values: 1x5 stale 0 stale 0 stale 0 stale 0 stale 0 stale 0 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 16m
        exp_samples:
          - { labels: '{alertname="PlaymarkNodeUnavailable",instance="eu-1"}', value: 1 }

  - name: The disk hangs. The load balancer has no other node and returns errors. The operator restarts the node.
    interval: 1m
    input_series:
      - { series: 'playmark_build_info{instance="eu-1",node_region="eu",node_cluster="tv"}', values: 1x16 stale _ 1x20 }
      - { series: 'up{job="playmark",instance="eu-1"}', values: 1x16 0x1 1x20 }
      - { series: 'playmark_ready{instance="eu-1"}', values: 1x10 0x5 stale _ 0x1 1x18 }
      - { series: 'playmark_driver_stalled_seconds{instance="eu-1"}', values: 0x10 30+60x5 stale _ 0x20 }
      - { series: 'playmark_heartbeats_total{instance="eu-1"}', values: 0+6000x10 60000x5 stale _ 0x1 6000+6000x18 }
      - { series: 'playmark_requests_failing{instance="eu-1",handler="/v1/heartbeats"}', values: 0x10 1x5 stale }
      - { series: 'probe_success{job="playmark-probe",instance="eu-1"}', values: 1x10 0x9 1x18 }
      - { series: 'probe_http_status_code{job="playmark-probe",instance="eu-1"}', values: 200x10 503x9 200x18 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="PlaymarkNodeUnavailable",instance="eu-1"}', value: 1 }
      # The alert never began again.
      - expr: changes(ALERTS_FOR_STATE{alertname="PlaymarkNodeUnavailable"}[1h]) > 0
        eval_time: 30m
        exp_samples: []
    alert_rule_test:
      - eval_time: 16m
        alertname: PlaymarkNodeUnavailable
        exp_alerts:
          - exp_labels: { instance: eu-1, severity: critical }
            exp_annotations:
              summary: "eu-1 is unavailable, so players must use other nodes. It is not ready. Its disk is slow or its driver has stalled."
              runbook: docs/operations/runbooks.md#playmarknodeunavailable

  - name: The node has started without the issuer's keys. It is the only one, and still gets requests.
    interval: 1m
    input_series:
      - { series: 'up{job="playmark",instance="eu-1"}', values: 1x20 }
      - { series: 'playmark_ready{instance="eu-1"}', values: 1x5 0x15 }
      - { series: 'playmark_requests_failing{instance="eu-1",handler="/v1/heartbeats"}', values: 0x4 1x15 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="PlaymarkNodeUnavailable",instance="eu-1"}', value: 1 }

  - name: A wrong setting rejects all access tokens. Heartbeats have session tokens, and still succeed.
    interval: 1m
    input_series:
      - { series: 'playmark_build_info{instance="eu-1",node_region="eu",node_cluster="tv"}', values: 1x40 }
      - { series: 'up{job="playmark",instance="eu-1"}', values: 1x40 }
      - { series: 'playmark_heartbeats_total{instance="eu-1"}', values: 0+1800x40 }
      - { series: 'playmark_requests_failing{instance="eu-1",handler="/v1/heartbeats"}', values: 0x40 }
      - { series: 'playmark_requests_failing{instance="eu-1",handler="/v1/sessions"}', values: 0x10 1x30 }
      - { series: 'playmark_requests_total{instance="eu-1",handler="/v1/sessions",code="401",reason="unauthenticated"}', values: 0x10 240+240x30 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PlaymarkRequestsFail",instance="eu-1"}', value: 1 }
    alert_rule_test:
      - eval_time: 15m
        alertname: PlaymarkRequestsFail
        exp_alerts:
          - exp_labels: { instance: eu-1, severity: critical }
            exp_annotations:
              summary: "Players are getting errors from eu-1 for /v1/sessions. Most are 401 unauthenticated."
              runbook: docs/operations/runbooks.md#playmarkrequestsfail

  - name: The same mistake was made at night, and the node has never accepted a request.
    interval: 1m
    input_series:
      - { series: 'playmark_build_info{instance="eu-1",node_region="eu",node_cluster="tv"}', values: 1x40 }
      - { series: 'up{job="playmark",instance="eu-1"}', values: 1x40 }
      - { series: 'playmark_requests_failing{instance="eu-1",handler="/v1/sessions"}', values: _x10 1x30 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PlaymarkRequestsFail",instance="eu-1"}', value: 1 }

  - name: DNS sends no players. That lasts 25 minutes, and all machines are well.
    interval: 1m
    input_series:
      - { series: 'playmark_build_info{instance="eu-1",node_region="eu",node_cluster="tv"}', values: 1x40 }
      - { series: 'up{job="playmark",instance="eu-1"}', values: 1x40 }
      - { series: 'playmark_heartbeats_total{instance="eu-1"}', values: 0+6000x10 60000x24 66000+6000x5 }
      - { series: 'probe_success{job="playmark-probe",instance="eu-1"}', values: 1x40 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PlaymarkHeartbeatsStopped",node_region="eu"}', value: 1 }
    alert_rule_test:
      - eval_time: 35m
        alertname: PlaymarkHeartbeatsStopped
        exp_alerts:
          - exp_labels: { node_region: eu, severity: critical }
            exp_annotations:
              summary: "Players in eu are not saving positions: their heartbeats stopped abruptly."
              runbook: docs/operations/runbooks.md#playmarkheartbeatsstopped
      - { eval_time: 38m, alertname: PlaymarkHeartbeatsStopped, exp_alerts: [] }

  - name: The ingress of `eu` fails while one of its two nodes is down anyway.
    interval: 1m
    input_series:
      - { series: 'playmark_build_info{instance="eu-1",node_region="eu",node_cluster="tv"}', values: 1x40 }
      - { series: 'up{job="playmark",instance="eu-1"}', values: 1x40 }
      - { series: 'playmark_heartbeats_total{instance="eu-1"}', values: 0+6000x10 60000x30 }
      - { series: 'playmark_build_info{instance="eu-2",node_region="eu",node_cluster="tv"}', values: 1 stale }
      - { series: 'up{job="playmark",instance="eu-2"}', values: 1 0x40 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PlaymarkHeartbeatsStopped",node_region="eu"}', value: 1 }
          - { labels: '{alertname="PlaymarkNodeUnavailable",instance="eu-2"}', value: 1 }

  - name: A match ends, and most viewers leave at once. Later, the last five stop together.
    interval: 1m
    input_series:
      - { series: 'playmark_build_info{instance="eu-1",node_region="eu",node_cluster="tv"}', values: 1x40 }
      - { series: 'up{job="playmark",instance="eu-1"}', values: 1x40 }
      - { series: 'playmark_heartbeats_total{instance="eu-1"}', values: 0 6000 12000 18000 24000 30000 36000 42000 48000 48900 49800 50520 51240 51840 52320 52800 53160 53520 53820 54120 54420 54720 55020 55320 55620 55620 55620 55620 55620 55620 55620 55620 55620 55620 55620 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 34m
        exp_samples: []

  - name: At night, one television repeats an expired token, a scanner tries paths, and a request fails each minute.
    interval: 1m
    input_series:
      - { series: 'playmark_build_info{instance="eu-1",node_region="eu",node_cluster="tv"}', values: 1x40 }
      - { series: 'up{job="playmark",instance="eu-1"}', values: 1x40 }
      - { series: 'playmark_heartbeats_total{instance="eu-1"}', values: 0x40 }
      - { series: 'playmark_request_duration_seconds_count{instance="eu-1",kind="write",status="2xx"}', values: 0+2x40 }
      - { series: 'playmark_requests_failing{instance="eu-1",handler="/v1/sessions"}', values: 0x40 }
      - { series: 'playmark_requests_total{instance="eu-1",handler="/v1/sessions",code="401",reason="unauthenticated"}', values: 0+6000x40 }
      - { series: 'playmark_request_duration_seconds_count{instance="eu-1",kind="write",status="5xx"}', values: 0+1x40 }
      - { series: 'playmark_requests_total{instance="eu-1",handler="",code="404",reason="not-found"}', values: 0+6000x40 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 20m
        exp_samples: []

  - name: A node is down for one scrape, and then catches up for two minutes.
    interval: 30s
    input_series:
      - { series: 'playmark_build_info{instance="eu-1",node_region="eu",node_cluster="tv"}', values: 1x10 stale 1x20 }
      - { series: 'up{job="playmark",instance="eu-1"}', values: 1x10 0 1x20 }
      - { series: 'playmark_ready{instance="eu-1"}', values: 1x10 stale 0x3 1x16 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 20m
        exp_samples: []
