# Slow troubles, written by hand, and the warnings that must fire.
#
# `promtool test rules` runs this file. A name that begins with an incident of tests/interop/incidents.txt checks its row.

rule_files: [../../../cluster/deploy/helm/alerts.yaml]
evaluation_interval: 1m

tests:
  - name: A clock that is 30 days ahead timestamps the last backup and the last purge.
    interval: 1m
    input_series:
      - { series: 'playmark_backup_last_success_timestamp_seconds{instance="ap-1"}', values: 2592000x70 }
      - { series: 'playmark_backup_last_success_timestamp_seconds{instance="eu-1"}', values: 0x70 }
      - { series: 'playmark_purge_last_success_timestamp_seconds{instance="ap-1"}', values: 2592000x70 }
      - { series: 'playmark_purge_last_success_timestamp_seconds{instance="eu-1"}', values: 0x70 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 65m
        exp_samples:
          - { labels: '{alertname="PlaymarkBackupOverdue",instance="ap-1"}', value: 1 }
          - { labels: '{alertname="PlaymarkPurgeOverdue",instance="ap-1"}', value: 1 }

  - name: One node began its last purge 7.9 days ago, and another 8.1 days ago.
    interval: 1m
    input_series:
      - { series: 'playmark_purge_last_success_timestamp_seconds{instance="eu-1"}', values: -682560x20 }
      - { series: 'playmark_purge_last_success_timestamp_seconds{instance="us-1"}', values: -699840x20 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="PlaymarkPurgeOverdue",instance="us-1"}', value: 1 }

  - name: One node refuses a few new titles of a full profile, and another did so long ago.
    interval: 1m
    input_series:
      - { series: 'playmark_titles_refused_total{instance="eu-1"}', values: 0x5 3x70 }
      - { series: 'playmark_titles_refused_total{instance="us-1"}', values: 9x75 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="PlaymarkProfileFull",instance="eu-1"}', value: 1 }
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: []

  - name: The Prometheus of `us` sees that one node lags behind `eu`, although it has a link.
    interval: 1m
    input_series:
      - { series: 'playmark_build_info{instance="us-0",node_region="us",node_cluster="demo"}', values: 1x60 }
      - { series: 'playmark_peer_up{instance="us-0",peer="eu-0",peer_region="eu"}', values: 1x20 }
      - { series: 'playmark_peer_up{instance="us-0",peer="eu-1",peer_region="eu"}', values: 0x20 }
      - { series: 'playmark_replication_lag_seconds{instance="us-0",peer_region="eu"}', values: 0+40x20 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="PlaymarkReplicationLag",instance="us-0",node_cluster="demo",peer_region="eu"}', value: 1 }

  - name: A pod of `us` is gone, and is no target. Pods of `eu` that are only reached through a relay are no fault.
    interval: 1m
    input_series:
      - { series: 'playmark_build_info{instance="us-0",node_region="us",node_cluster="demo"}', values: 1x60 }
      - { series: 'playmark_peer_up{instance="us-0",peer="us-1",peer_region="us"}', values: 0x60 }
      - { series: 'playmark_peer_up{instance="us-0",peer="eu-0",peer_region="eu"}', values: 1x60 }
      - { series: 'playmark_peer_up{instance="us-0",peer="eu-1",peer_region="eu"}', values: 0x60 }
      - { series: 'playmark_replication_lag_seconds{instance="us-0",peer_region="eu"}', values: 0x60 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PlaymarkMemberMissing",node_cluster="demo",peer="us-1",peer_region="us"}', value: 1 }

  - name: Settings may differ between clusters, but not within one.
    interval: 1m
    input_series:
      - { series: 'playmark_build_info{instance="a",node_region="eu",node_cluster="demo"}', values: 1x60 }
      - { series: 'playmark_build_info{instance="b",node_region="eu",node_cluster="demo"}', values: 1x60 }
      - { series: 'playmark_build_info{instance="c",node_region="eu",node_cluster="other"}', values: 1x60 }
      - { series: 'playmark_setting_info{instance="a",key="tokens.secret_file",value="1"}', values: 1x60 }
      - { series: 'playmark_setting_info{instance="b",key="tokens.secret_file",value="2"}', values: 1x60 }
      - { series: 'playmark_setting_info{instance="c",key="tokens.secret_file",value="3"}', values: 1x60 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PlaymarkSettingsDiffer",key="tokens.secret_file",node_cluster="demo"}', value: 1 }

  - name: Of three disks with 20 GB, one loses 1.2 GB an hour, one 0.1 GB, and one 15 GB in a copy of 25 minutes.
    interval: 5m
    input_series:
      - { series: 'playmark_disk_free_bytes{instance="fast"}', values: 20e9-1e8x40 }
      - { series: 'playmark_disk_free_bytes{instance="slow"}', values: 20e9-8e6x40 }
      - { series: 'playmark_disk_free_bytes{instance="copy"}', values: 20e9-3e9x5 5e9x34 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples:
          - { labels: '{alertname="PlaymarkDiskFillsUp",instance="fast"}', value: 1 }
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 3h
        exp_samples:
          - { labels: '{alertname="PlaymarkDiskFillsUp",instance="fast"}', value: 1 }

  - name: One driver is 80 % busy, one 50 %, and one catches up for five minutes.
    interval: 1m
    input_series:
      - { series: 'playmark_driver_busy_seconds_total{instance="busy"}', values: 0+48x30 }
      - { series: 'playmark_driver_busy_seconds_total{instance="calm"}', values: 0+30x30 }
      - { series: 'playmark_driver_busy_seconds_total{instance="burst"}', values: 0+60x5 310+10x24 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - { labels: '{alertname="PlaymarkDriverBusy",instance="busy"}', value: 1 }

  - name: The issuer is unreachable. `eu-1` still has its keys, and `us-1` misses it only for 5 minutes.
    interval: 1m
    input_series:
      - { series: 'playmark_issuer_error{instance="eu-1"}', values: 0x2 1x20 }
      - { series: 'playmark_issuer_error{instance="us-1"}', values: 0x2 1x4 0x15 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="PlaymarkIssuerFetchFails",instance="eu-1"}', value: 1 }

  - name: The upload fails. That of `eu-1` has worked before, that of `ap-1` never, and that of `us-1` still does.
    interval: 1m
    input_series:
      - { series: 'playmark_upload_last_success_timestamp_seconds{instance="eu-1"}', values: 0+60x5 300x80 }
      - { series: 'playmark_upload_last_success_timestamp_seconds{instance="us-1"}', values: 0+60x85 }
      - { series: 'playmark_upload_last_success_timestamp_seconds{instance="ap-1"}', values: 0x85 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 75m
        exp_samples:
          - { labels: '{alertname="PlaymarkUploadOverdue",instance="ap-1"}', value: 1 }
          - { labels: '{alertname="PlaymarkUploadOverdue",instance="eu-1"}', value: 1 }

  - name: The blackbox exporter of `eu-1` is down, and the Alertmanager of `us-1` cannot notify.
    interval: 1m
    input_series:
      - { series: 'up{job="playmark",instance="eu-1"}', values: 1x40 }
      - { series: 'up{job="playmark-monitoring",instance="eu-1",service="prometheus-blackbox-exporter"}', values: 0x40 }
      - { series: 'alertmanager_notifications_failed_total{job="playmark-monitoring",instance="us-1",service="prometheus-alertmanager"}', values: 0+1x40 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 25m
        exp_samples:
          - { labels: '{alertname="PlaymarkMonitoringFails",instance="eu-1",service="prometheus-blackbox-exporter"}', value: 1 }
          - { labels: '{alertname="PlaymarkMonitoringFails",instance="us-1",service="prometheus-alertmanager"}', value: 1 }
