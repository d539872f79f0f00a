# Metrics of services with cells, written by hand, and the alerts that must fire.
#
# `promtool test rules` runs this file.

rule_files: [../../../cluster/deploy/helm/alerts.yaml]
evaluation_interval: 1m
group_eval_order: [playmark, playmark-cells]

tests:
  - name: The cell `b` fails in `eu` for 15 minutes. The new cell `c` has not been started.
    interval: 1m
    input_series:
      - { series: 'playmark_build_info{instance="a-0",node_region="eu",node_cluster="a"}', values: 1x30 }
      - { series: 'playmark_cell_info{instance="a-0",node_cluster="a",state="serving",layout="1"}', values: 1x30 }
      - { series: 'playmark_build_info{instance="a-us",node_region="us",node_cluster="a"}', values: 1x30 }
      - { series: 'playmark_cell_info{instance="a-us",node_cluster="a",state="serving",layout="1"}', values: 1x30 }
      - { series: 'playmark_cell_up{instance="a-0",peer_cell="b",role="first"}', values: 0x15 1x14 }
      - { series: 'playmark_cell_up{instance="a-us",peer_cell="b",role="first"}', values: 1x30 }
      - { series: 'playmark_cell_up{instance="a-0",peer_cell="c",role="standby"}', values: 0x30 }
      - { series: 'playmark_forwarded_requests_total{instance="a-0",peer_cell="b",result="answered"}', values: 0x15 600+600x14 }
      - { series: 'playmark_forwarded_requests_total{instance="a-0",peer_cell="b",result="failed"}', values: 0+600x15 9600x14 }
      - { series: 'playmark_request_duration_seconds_count{instance="a-0",kind="write",status="2xx"}', values: 0+600x30 }
      - { series: 'playmark_request_duration_seconds_count{instance="a-0",kind="forwarded",status="5xx"}', values: 0+600x15 9600x14 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - { labels: '{alertname="PlaymarkCellUnreachable",node_region="eu",peer_cell="b"}', value: 1 }
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 18m
        exp_samples: []
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 21m
        exp_samples: []
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: []

  - name: The cell `b` is ready, but answers a tenth of the requests with an error. `c` fails one in a thousand.
    interval: 1m
    input_series:
      - { series: 'playmark_build_info{instance="a-0",node_region="eu",node_cluster="a"}', values: 1x20 }
      - { series: 'playmark_cell_info{instance="a-0",node_cluster="a",state="serving",layout="1"}', values: 1x20 }
      - { series: 'playmark_build_info{instance="b-0",node_region="eu",node_cluster="b"}', values: 1x20 }
      - { series: 'playmark_cell_info{instance="b-0",node_cluster="b",state="serving",layout="1"}', values: 1x20 }
      - { series: 'playmark_cell_up{instance="a-0",peer_cell="b",role="first"}', values: 1x20 }
      - { series: 'playmark_cell_up{instance="a-0",peer_cell="c",role="first"}', values: 1x20 }
      - { series: 'playmark_forwarded_requests_total{instance="a-0",peer_cell="b",result="answered"}', values: 0+900x20 }
      - { series: 'playmark_forwarded_requests_total{instance="a-0",peer_cell="b",result="failed"}', values: 0+100x20 }
      - { series: 'playmark_forwarded_requests_total{instance="a-0",peer_cell="c",result="answered"}', values: 0+999x20 }
      - { series: 'playmark_forwarded_requests_total{instance="a-0",peer_cell="c",result="failed"}', values: 0+1x20 }
      - { series: 'playmark_request_duration_seconds_count{instance="a-0",kind="write",status="2xx"}', values: 0+1000x20 }
      - { series: 'playmark_request_duration_seconds_count{instance="a-0",kind="forwarded",status="5xx"}', values: 0+101x20 }
      - { series: 'up{job="playmark",instance="b-0"}', values: 1x20 }
      - { series: 'playmark_request_duration_seconds_count{instance="b-0",kind="write",status="2xx"}', values: 0+900x20 }
      - { series: 'playmark_requests_failing{instance="b-0",handler="/v1/heartbeats"}', values: 0 1x19 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples: []
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="PlaymarkRequestsFail",instance="b-0"}', value: 1 }

  - name: Requests to the cell `b` time out, and its own nodes count no errors.
    interval: 1m
    input_series:
      - { series: 'playmark_build_info{instance="a-0",node_region="eu",node_cluster="a"}', values: 1x20 }
      - { series: 'playmark_forwarded_requests_total{instance="a-0",peer_cell="b",result="answered"}', values: 0+900x20 }
      - { series: 'playmark_forwarded_requests_total{instance="a-0",peer_cell="b",result="failed"}', values: 0+100x20 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="PlaymarkForwardingFails",node_region="eu",peer_cell="b"}', value: 1 }

  - name: The only node of `b` in `eu` stops, and its `urls` have no fallback.
    interval: 1m
    input_series:
      - { series: 'playmark_build_info{instance="a-0",node_region="eu",node_cluster="a"}', values: 1x20 }
      - { series: 'playmark_build_info{instance="b-0",node_region="eu",node_cluster="b"}', values: 1x2 stale }
      - { series: 'up{job="playmark",instance="b-0"}', values: 1x2 0x18 }
      - { series: 'playmark_cell_up{instance="a-0",peer_cell="b",role="first"}', values: 1x2 0x18 }
      - { series: 'playmark_forwarded_requests_total{instance="a-0",peer_cell="b",result="failed"}', values: 0x2 600+600x18 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (max_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="PlaymarkNodeUnavailable",instance="b-0"}', value: 1 }
          - { labels: '{alertname="PlaymarkCellUnreachable",node_region="eu",peer_cell="b"}', value: 1 }

  - name: A node has started with a file that contradicts its cell.
    interval: 1m
    input_series:
      - { series: 'playmark_build_info{instance="a-0",node_region="eu",node_cluster="a"}', values: 1x20 }
      - { series: 'playmark_cell_info{instance="a-0",node_cluster="a",state="serving",layout="1"}', values: 1x20 }
      - { series: 'playmark_ready{instance="a-0"}', values: 0x20 }
      - { series: 'playmark_cells_error{instance="a-0"}', values: 1x20 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="PlaymarkNodeUnavailable",instance="a-0"}', value: 1 }

  - name: Two services have different cells and secrets, which is no fault. Two cells of the first differ in the secret.
    interval: 1m
    input_series:
      - { series: 'playmark_build_info{instance="a-0",node_region="eu",node_cluster="a"}', values: 1x40 }
      - { series: 'playmark_cell_info{instance="a-0",node_cluster="a",state="serving",layout="1"}', values: 1x40 }
      - { series: 'playmark_build_info{instance="b-0",node_region="eu",node_cluster="b"}', values: 1x40 }
      - { series: 'playmark_cell_info{instance="b-0",node_cluster="b",state="serving",layout="1"}', values: 1x40 }
      - { series: 'playmark_build_info{instance="x-0",node_region="eu",node_cluster="x"}', values: 1x40 }
      - { series: 'playmark_cell_info{instance="x-0",node_cluster="x",state="serving",layout="2"}', values: 1x40 }
      - { series: 'playmark_build_info{instance="single-0",node_region="eu",node_cluster="single"}', values: 1x40 }
      - { series: 'playmark_cell_up{instance="a-0",peer_cell="b",role="first"}', values: 1x40 }
      - { series: 'playmark_cell_up{instance="b-0",peer_cell="a",role="first"}', values: 1x40 }
      - { series: 'playmark_cell_up{instance="x-0",peer_cell="y",role="first"}', values: 1x40 }
      - { series: 'playmark_setting_info{instance="a-0",key="tokens.secret_file",value="1"}', values: 1x40 }
      - { series: 'playmark_setting_info{instance="b-0",key="tokens.secret_file",value="2"}', values: 1x40 }
      - { series: 'playmark_setting_info{instance="x-0",key="tokens.secret_file",value="3"}', values: 1x40 }
      - { series: 'playmark_setting_info{instance="single-0",key="tokens.secret_file",value="4"}', values: 1x40 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - { labels: '{alertname="PlaymarkSettingsDiffer",key="tokens.secret_file",layout="1"}', value: 1 }

  - name: The nodes of `b` still have an earlier file.
    interval: 1m
    input_series:
      - { series: 'playmark_build_info{instance="a-0",node_region="eu",node_cluster="a"}', values: 1x40 }
      - { series: 'playmark_cell_info{instance="a-0",node_cluster="a",state="serving",layout="2"}', values: 1x40 }
      - { series: 'playmark_build_info{instance="b-0",node_region="eu",node_cluster="b"}', values: 1x40 }
      - { series: 'playmark_cell_info{instance="b-0",node_cluster="b",state="serving",layout="1"}', values: 1x40 }
      - { series: 'playmark_cell_up{instance="a-0",peer_cell="b",role="first"}', values: 1x40 }
      - { series: 'playmark_cell_up{instance="b-0",peer_cell="a",role="first"}', values: 1x40 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - { labels: '{alertname="PlaymarkCellsFilesDiffer"}', value: 1 }

  - name: One node of `demo` has no file yet.
    interval: 1m
    input_series:
      - { series: 'playmark_build_info{instance="demo-0",node_region="eu",node_cluster="demo"}', values: 1x40 }
      - { series: 'playmark_cell_info{instance="demo-0",node_cluster="demo",state="serving",layout="1"}', values: 1x40 }
      - { series: 'playmark_build_info{instance="demo-1",node_region="eu",node_cluster="demo"}', values: 1x40 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - { labels: '{alertname="PlaymarkCellsFilesDiffer"}', value: 1 }

  - name: The replacement of `a` by `c` was interrupted after the switch. `d` fills, and `b` is not retired yet.
    interval: 2m
    input_series:
      - { series: 'playmark_build_info{instance="a-0",node_region="eu",node_cluster="a"}', values: 1x40 }
      - { series: 'playmark_cell_info{instance="a-0",node_cluster="a",state="retired",layout="1"}', values: 1x40 }
      - { series: 'playmark_build_info{instance="b-0",node_region="eu",node_cluster="b"}', values: 1x40 }
      - { series: 'playmark_cell_info{instance="b-0",node_cluster="b",state="serving",layout="1"}', values: 1x40 }
      - { series: 'playmark_build_info{instance="c-0",node_region="eu",node_cluster="c"}', values: 1x40 }
      - { series: 'playmark_cell_info{instance="c-0",node_cluster="c",state="filling",layout="1"}', values: 1x40 }
      - { series: 'playmark_build_info{instance="d-0",node_region="eu",node_cluster="d"}', values: 1x40 }
      - { series: 'playmark_cell_info{instance="d-0",node_cluster="d",state="filling",layout="1"}', values: 1x40 }
      - { series: 'playmark_cell_up{instance="a-0",peer_cell="c",role="successor"}', values: 1x40 }
      - { series: 'playmark_cell_up{instance="a-0",peer_cell="d",role="standby"}', values: 1x40 }
      - { series: 'playmark_cell_up{instance="b-0",peer_cell="d",role="standby"}', values: 1x40 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples: []
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - { labels: '{alertname="PlaymarkReshardUnfinished",node_cluster="c"}', value: 1 }
      # To evaluate a whole day would take half a minute.
      - expr: count without (alertstate, severity) (ALERTS{alertstate="pending"})
        eval_time: 70m
        exp_samples:
          - { labels: '{alertname="PlaymarkRetiredCellRemains",node_cluster="a"}', value: 1 }

  - name: Faults of the cell `b` do not hide those of `a`, whose nodes have the same names.
    interval: 1m
    input_series:
      - { series: 'playmark_build_info{instance="a-0",node_region="eu",node_cluster="a"}', values: 1x40 }
      - { series: 'playmark_cell_info{instance="a-0",node_cluster="a",state="serving",layout="1"}', values: 1x40 }
      - { series: 'playmark_build_info{instance="b-0",node_region="eu",node_cluster="b"}', values: 1x40 }
      - { series: 'playmark_cell_info{instance="b-0",node_cluster="b",state="serving",layout="1"}', values: 1x40 }
      - { series: 'playmark_build_info{instance="b-2",node_region="eu",node_cluster="b"}', values: 1x2 stale }
      - { series: 'up{job="playmark",instance="b-2"}', values: 1x2 0x38 }
      - { series: 'playmark_peer_up{instance="a-0",peer="eu-1",peer_region="eu"}', values: 0x40 }
      - { series: 'playmark_peer_up{instance="a-0",peer="us-0",peer_region="us"}', values: 1x40 }
      - { series: 'playmark_replication_lag_seconds{instance="a-0",peer_region="us"}', values: 60x40 }
      - { series: 'playmark_peer_up{instance="b-0",peer="eu-1",peer_region="eu"}', values: 1x40 }
      - { series: 'playmark_peer_up{instance="b-0",peer="eu-2",peer_region="eu"}', values: 1x2 0x38 }
      - { series: 'playmark_peer_up{instance="b-0",peer="us-0",peer_region="us"}', values: 0x40 }
      - { series: 'playmark_replication_lag_seconds{instance="b-0",peer_region="us"}', values: 0+60x40 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 38m
        exp_samples:
          - { labels: '{alertname="PlaymarkNodeUnavailable",instance="b-2"}', value: 1 }
          - { labels: '{alertname="PlaymarkRegionDisconnected",node_cluster="b",peer_region="us"}', value: 1 }
          - { labels: '{alertname="PlaymarkMemberMissing",node_cluster="a",peer="eu-1",peer_region="eu"}', value: 1 }
          - { labels: '{alertname="PlaymarkMemberMissing",node_cluster="b",peer="eu-2",peer_region="eu"}', value: 1 }
          - { labels: '{alertname="PlaymarkReplicationLag",instance="a-0",node_cluster="a",peer_region="us"}', value: 1 }
