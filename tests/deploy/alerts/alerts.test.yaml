# Metrics that three nodes in three regions exported while one had a fault, and the alerts that must fire.
#
# The fault begins after 30 s. `playmark_peer_up`, the probe and the tests after the first four are written by hand.
# `promtool test rules` runs this file. A name that begins with an incident of tests/interop/incidents.txt checks its row.

rule_files: [../../../cluster/deploy/helm/alerts.yaml]
evaluation_interval: 15s

tests:
  - name: A partition isolates the region. It is `ap`, and Prometheus still reaches all nodes.
    interval: 15s
    input_series:
      - { series: 'playmark_anti_entropy_mismatches_total{instance="ap-1"}', values: 0x19 }
      - { series: 'playmark_anti_entropy_mismatches_total{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_anti_entropy_mismatches_total{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_build_info{instance="ap-1",node_region="ap"}', values: 1x19 }
      - { series: 'playmark_build_info{instance="eu-1",node_region="eu"}', values: 1x19 }
      - { series: 'playmark_build_info{instance="us-1",node_region="us"}', values: 1x19 }
      - { series: 'playmark_certificate_expires_timestamp_seconds{instance="ap-1",listener="replication"}', values: 2000000000x19 }
      - { series: 'playmark_certificate_expires_timestamp_seconds{instance="eu-1",listener="replication"}', values: 2000000000x19 }
      - { series: 'playmark_certificate_expires_timestamp_seconds{instance="us-1",listener="replication"}', values: 2000000000x19 }
      - { series: 'playmark_clock_offset_seconds{instance="ap-1"}', values: 0x19 }
      - { series: 'playmark_clock_offset_seconds{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_clock_offset_seconds{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_clock_unconfirmed_seconds{instance="ap-1"}', values: 0x19 }
      - { series: 'playmark_clock_unconfirmed_seconds{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_clock_unconfirmed_seconds{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_corrupt_registers_total{instance="ap-1"}', values: 0x19 }
      - { series: 'playmark_corrupt_registers_total{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_corrupt_registers_total{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_disk_full{instance="ap-1"}', values: 0x19 }
      - { series: 'playmark_disk_full{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_disk_full{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_driver_stalled_seconds{instance="ap-1"}', values: 0x19 }
      - { series: 'playmark_driver_stalled_seconds{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_driver_stalled_seconds{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_incarnations_total{instance="ap-1"}', values: 1x19 }
      - { series: 'playmark_incarnations_total{instance="eu-1"}', values: 1x19 }
      - { series: 'playmark_incarnations_total{instance="us-1"}', values: 1x19 }
      - { series: 'playmark_peer_up{instance="ap-1",peer="eu-1",peer_region="eu"}', values: 1x2 0x16 }
      - { series: 'playmark_peer_up{instance="ap-1",peer="us-1",peer_region="us"}', values: 1x2 0x16 }
      - { series: 'playmark_peer_up{instance="eu-1",peer="ap-1",peer_region="ap"}', values: 1x2 0x16 }
      - { series: 'playmark_peer_up{instance="eu-1",peer="us-1",peer_region="us"}', values: 1x19 }
      - { series: 'playmark_peer_up{instance="us-1",peer="ap-1",peer_region="ap"}', values: 1x2 0x16 }
      - { series: 'playmark_peer_up{instance="us-1",peer="eu-1",peer_region="eu"}', values: 1x19 }
      - { series: 'playmark_ready{instance="ap-1"}', values: 1x19 }
      - { series: 'playmark_ready{instance="eu-1"}', values: 1x19 }
      - { series: 'playmark_ready{instance="us-1"}', values: 1x19 }
      - { series: 'playmark_reload_errors{instance="ap-1"}', values: 0x19 }
      - { series: 'playmark_reload_errors{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_reload_errors{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_replication_lag_seconds{instance="ap-1",peer_region="eu"}', values: 0x2 19.7 24.5 49.6 55.2 69.2 85.7 99.9 115.2 129.8 143.4 160.3 176.6 192.4 206.3 220.7 234.1 249.4 }
      - { series: 'playmark_replication_lag_seconds{instance="ap-1",peer_region="us"}', values: 0x2 19 23.8 48.9 54.5 68.4 84.9 99.2 114.5 129.1 142.6 159.6 175.9 191.7 205.6 219.9 233.3 248.7 }
      - { series: 'playmark_replication_lag_seconds{instance="eu-1",peer_region="ap"}', values: 0x2 17.1 21.8 43.8 51.9 66.9 82.2 96.9 112.2 127.3 141.9 157.4 173.6 187.9 202.1 217.3 232 247.2 }
      - { series: 'playmark_replication_lag_seconds{instance="eu-1",peer_region="us"}', values: 0x19 }
      - { series: 'playmark_replication_lag_seconds{instance="us-1",peer_region="ap"}', values: 0x2 19.3 23.6 47.5 54 68.9 84.5 99.5 113.7 129 142.8 159.7 175.4 190.9 204.2 219.7 233.7 248.4 }
      - { series: 'playmark_replication_lag_seconds{instance="us-1",peer_region="eu"}', values: 0x19 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="ap-1",kind="write",status="2xx",le="+Inf"}', values: 1 3 6 8 9 13 14 16 19 23 25 28 30 34 37 40 42 44 47 51 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="ap-1",kind="write",status="2xx",le="0.1"}', values: 0x8 1x1 2x2 3x2 4x2 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="ap-1",kind="write",status="2xx",le="0.2"}', values: 0x3 1x3 2 3 4 5 6 8 10x2 11x1 12 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="ap-1",kind="write",status="2xx",le="0.5"}', values: 1 3 6 7 8 10x1 12 15 18 20 23 24 27 30 31 33 35 36 40 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="eu-1",kind="write",status="2xx",le="+Inf"}', values: 1 3 6 8 9 12 14 16 19 22 25 28 30 34 37 40 42 44 47 51 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="eu-1",kind="write",status="2xx",le="0.1"}', values: 0x1 1x3 2x1 3x6 4x2 6 7 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="eu-1",kind="write",status="2xx",le="0.2"}', values: 0x1 1x3 3x1 4x5 5 6x2 8 11 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="eu-1",kind="write",status="2xx",le="0.5"}', values: 1 2 4 6 7 10 12 14 16 18 20 21 22 26 28 29 30x1 33 37 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="us-1",kind="write",status="2xx",le="+Inf"}', values: 1 3 6 8 9 12 14 16 19 23 25 28 30 34 37 40 42 44 47 51 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="us-1",kind="write",status="2xx",le="0.1"}', values: 0 1 2 4x1 5 6 7 8 11 12x1 13x2 14 15x1 17 19 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="us-1",kind="write",status="2xx",le="0.2"}', values: 0 1 2 4 5 6 8 9 10 14 15 17 18x1 19 21 22x1 25 28 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="us-1",kind="write",status="2xx",le="0.5"}', values: 0 1 3 5 6 8 10 12 15 19 20 22 24 27 29 31 32 34 37 40 }
      - { series: 'playmark_request_duration_seconds_count{instance="ap-1",kind="write",status="2xx"}', values: 1 3 6 8 9 13 14 16 19 23 25 28 30 34 37 40 42 44 47 51 }
      - { series: 'playmark_request_duration_seconds_count{instance="eu-1",kind="write",status="2xx"}', values: 1 3 6 8 9 12 14 16 19 22 25 28 30 34 37 40 42 44 47 51 }
      - { series: 'playmark_request_duration_seconds_count{instance="us-1",kind="write",status="2xx"}', values: 1 3 6 8 9 12 14 16 19 23 25 28 30 34 37 40 42 44 47 51 }
      - { series: 'playmark_scrub_errors_total{instance="ap-1"}', values: 0x19 }
      - { series: 'playmark_scrub_errors_total{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_scrub_errors_total{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_setting_info{instance="ap-1",key="limits.titles_per_profile",value="10000"}', values: 1x19 }
      - { series: 'playmark_setting_info{instance="ap-1",key="playback.completed_percent",value="95"}', values: 1x19 }
      - { series: 'playmark_setting_info{instance="ap-1",key="tokens.secret_file",value="8210710d"}', values: 1x19 }
      - { series: 'playmark_setting_info{instance="eu-1",key="limits.titles_per_profile",value="10000"}', values: 1x19 }
      - { series: 'playmark_setting_info{instance="eu-1",key="playback.completed_percent",value="95"}', values: 1x19 }
      - { series: 'playmark_setting_info{instance="eu-1",key="tokens.secret_file",value="8210710d"}', values: 1x19 }
      - { series: 'playmark_setting_info{instance="us-1",key="limits.titles_per_profile",value="10000"}', values: 1x19 }
      - { series: 'playmark_setting_info{instance="us-1",key="playback.completed_percent",value="95"}', values: 1x19 }
      - { series: 'playmark_setting_info{instance="us-1",key="tokens.secret_file",value="8210710d"}', values: 1x19 }
      - { series: 'up{job="playmark",instance="ap-1"}', values: 1x19 }
      - { series: 'up{job="playmark",instance="eu-1"}', values: 1x19 }
      - { series: 'up{job="playmark",instance="us-1"}', values: 1x19 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m30s
        exp_samples: [{ labels: '{alertname="PlaymarkRegionDisconnected"}', value: 1 }]
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m45s
        exp_samples: [{ labels: '{alertname="PlaymarkRegionDisconnected"}', value: 1 }]
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 4m45s
        exp_samples: [{ labels: '{alertname="PlaymarkRegionDisconnected"}', value: 1 }]
  - name: The node has stopped. It is that of `ap`.
    interval: 15s
    input_series:
      - { series: 'playmark_anti_entropy_mismatches_total{instance="ap-1"}', values: 0x2 stale }
      - { series: 'playmark_anti_entropy_mismatches_total{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_anti_entropy_mismatches_total{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_build_info{instance="ap-1",node_region="ap"}', values: 1x2 stale }
      - { series: 'playmark_build_info{instance="eu-1",node_region="eu"}', values: 1x19 }
      - { series: 'playmark_build_info{instance="us-1",node_region="us"}', values: 1x19 }
      - { series: 'playmark_certificate_expires_timestamp_seconds{instance="ap-1",listener="replication"}', values: 2000000000x2 stale }
      - { series: 'playmark_certificate_expires_timestamp_seconds{instance="eu-1",listener="replication"}', values: 2000000000x19 }
      - { series: 'playmark_certificate_expires_timestamp_seconds{instance="us-1",listener="replication"}', values: 2000000000x19 }
      - { series: 'playmark_clock_offset_seconds{instance="ap-1"}', values: 0x2 stale }
      - { series: 'playmark_clock_offset_seconds{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_clock_offset_seconds{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_clock_unconfirmed_seconds{instance="ap-1"}', values: 0x2 stale }
      - { series: 'playmark_clock_unconfirmed_seconds{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_clock_unconfirmed_seconds{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_corrupt_registers_total{instance="ap-1"}', values: 0x2 stale }
      - { series: 'playmark_corrupt_registers_total{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_corrupt_registers_total{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_disk_full{instance="ap-1"}', values: 0x2 stale }
      - { series: 'playmark_disk_full{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_disk_full{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_driver_stalled_seconds{instance="ap-1"}', values: 0x2 stale }
      - { series: 'playmark_driver_stalled_seconds{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_driver_stalled_seconds{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_incarnations_total{instance="ap-1"}', values: 1x2 stale }
      - { series: 'playmark_incarnations_total{instance="eu-1"}', values: 1x19 }
      - { series: 'playmark_incarnations_total{instance="us-1"}', values: 1x19 }
      - { series: 'playmark_peer_up{instance="ap-1",peer="eu-1",peer_region="eu"}', values: 1x2 stale }
      - { series: 'playmark_peer_up{instance="ap-1",peer="us-1",peer_region="us"}', values: 1x2 stale }
      - { series: 'playmark_peer_up{instance="eu-1",peer="ap-1",peer_region="ap"}', values: 1x2 0x16 }
      - { series: 'playmark_peer_up{instance="eu-1",peer="us-1",peer_region="us"}', values: 1x19 }
      - { series: 'playmark_peer_up{instance="us-1",peer="ap-1",peer_region="ap"}', values: 1x2 0x16 }
      - { series: 'playmark_peer_up{instance="us-1",peer="eu-1",peer_region="eu"}', values: 1x19 }
      - { series: 'playmark_ready{instance="ap-1"}', values: 1x2 stale }
      - { series: 'playmark_ready{instance="eu-1"}', values: 1x19 }
      - { series: 'playmark_ready{instance="us-1"}', values: 1x19 }
      - { series: 'playmark_reload_errors{instance="ap-1"}', values: 0x2 stale }
      - { series: 'playmark_reload_errors{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_reload_errors{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_replication_lag_seconds{instance="ap-1",peer_region="eu"}', values: 0x2 stale }
      - { series: 'playmark_replication_lag_seconds{instance="ap-1",peer_region="us"}', values: 0x2 stale }
      - { series: 'playmark_replication_lag_seconds{instance="eu-1",peer_region="ap"}', values: 0x2 3.5 11.2 26.3 40.6 56.1 70.4 86 101.6 115.6 130.8 145.4 161.8 176.4 191.5 205.6 221.5 235.5 }
      - { series: 'playmark_replication_lag_seconds{instance="eu-1",peer_region="us"}', values: 0x16 3.6 0x1 }
      - { series: 'playmark_replication_lag_seconds{instance="us-1",peer_region="ap"}', values: 0x2 3 11.8 26.2 41.4 55.8 70 86.9 101.7 115.9 130.3 144.9 162.7 177.2 192.4 204.5 221.2 234.9 }
      - { series: 'playmark_replication_lag_seconds{instance="us-1",peer_region="eu"}', values: 0x19 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="ap-1",kind="write",status="2xx",le="+Inf"}', values: 1 3 6 stale }
      - { series: 'playmark_request_duration_seconds_bucket{instance="ap-1",kind="write",status="2xx",le="0.1"}', values: 0 2 4 stale }
      - { series: 'playmark_request_duration_seconds_bucket{instance="ap-1",kind="write",status="2xx",le="0.2"}', values: 0 2 4 stale }
      - { series: 'playmark_request_duration_seconds_bucket{instance="ap-1",kind="write",status="2xx",le="0.5"}', values: 1 3 6 stale }
      - { series: 'playmark_request_duration_seconds_bucket{instance="eu-1",kind="write",status="2xx",le="+Inf"}', values: 1 3 6 7 9 11 15 19 22 26 30 33 37 42 46 50 53 56 60 65 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="eu-1",kind="write",status="2xx",le="0.1"}', values: 0 1 3 4x1 5 6 7 8 9x1 10 11 12 13 14x1 15 17 18 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="eu-1",kind="write",status="2xx",le="0.2"}', values: 0 1 4 5x1 7 8 9 10 11 12 14 16 19 21 22 23 24 26 28 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="eu-1",kind="write",status="2xx",le="0.5"}', values: 1 2 5 6 7 9 12 16 19 23 26 29 32 37 40 44 47 49 53 58 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="us-1",kind="write",status="2xx",le="+Inf"}', values: 1 3 6 7 9 11 15 19 22 27 30 33 37 42 46 50 53 56 60 65 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="us-1",kind="write",status="2xx",le="0.1"}', values: 0 1 2 3 4 5 6x2 8x1 9 10 12x1 13x2 14 17 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="us-1",kind="write",status="2xx",le="0.2"}', values: 0 1 2 3 4 5 6 7x1 10x1 11 13 17x1 18x2 19 22 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="us-1",kind="write",status="2xx",le="0.5"}', values: 1 2 4 5 7 9 13 17 18 23x1 24 28 32 33 37 40 42 44 49 }
      - { series: 'playmark_request_duration_seconds_count{instance="ap-1",kind="write",status="2xx"}', values: 1 3 6 stale }
      - { series: 'playmark_request_duration_seconds_count{instance="eu-1",kind="write",status="2xx"}', values: 1 3 6 7 9 11 15 19 22 26 30 33 37 42 46 50 53 56 60 65 }
      - { series: 'playmark_request_duration_seconds_count{instance="us-1",kind="write",status="2xx"}', values: 1 3 6 7 9 11 15 19 22 27 30 33 37 42 46 50 53 56 60 65 }
      - { series: 'playmark_scrub_errors_total{instance="ap-1"}', values: 0x2 stale }
      - { series: 'playmark_scrub_errors_total{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_scrub_errors_total{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_setting_info{instance="ap-1",key="limits.titles_per_profile",value="10000"}', values: 1x2 stale }
      - { series: 'playmark_setting_info{instance="ap-1",key="playback.completed_percent",value="95"}', values: 1x2 stale }
      - { series: 'playmark_setting_info{instance="ap-1",key="tokens.secret_file",value="9a340710"}', values: 1x2 stale }
      - { series: 'playmark_setting_info{instance="eu-1",key="limits.titles_per_profile",value="10000"}', values: 1x19 }
      - { series: 'playmark_setting_info{instance="eu-1",key="playback.completed_percent",value="95"}', values: 1x19 }
      - { series: 'playmark_setting_info{instance="eu-1",key="tokens.secret_file",value="9a340710"}', values: 1x19 }
      - { series: 'playmark_setting_info{instance="us-1",key="limits.titles_per_profile",value="10000"}', values: 1x19 }
      - { series: 'playmark_setting_info{instance="us-1",key="playback.completed_percent",value="95"}', values: 1x19 }
      - { series: 'playmark_setting_info{instance="us-1",key="tokens.secret_file",value="9a340710"}', values: 1x19 }
      - { series: 'probe_http_status_code{job="playmark-probe",instance="ap-1"}', values: 200x19 }
      - { series: 'up{job="playmark",instance="ap-1"}', values: 1x2 0x16 }
      - { series: 'up{job="playmark",instance="eu-1"}', values: 1x19 }
      - { series: 'up{job="playmark",instance="us-1"}', values: 1x19 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m30s
        exp_samples: [{ labels: '{alertname="PlaymarkNodeUnavailable"}', value: 1 }]
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m45s
        exp_samples: [{ labels: '{alertname="PlaymarkNodeUnavailable"}', value: 1 }]
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 4m45s
        exp_samples: [{ labels: '{alertname="PlaymarkNodeUnavailable"}', value: 1 }]
  - name: The disk is full. It is that of `us`.
    interval: 15s
    input_series:
      - { series: 'playmark_anti_entropy_mismatches_total{instance="ap-1"}', values: 0x19 }
      - { series: 'playmark_anti_entropy_mismatches_total{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_anti_entropy_mismatches_total{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_build_info{instance="ap-1",node_region="ap"}', values: 1x19 }
      - { series: 'playmark_build_info{instance="eu-1",node_region="eu"}', values: 1x19 }
      - { series: 'playmark_build_info{instance="us-1",node_region="us"}', values: 1x19 }
      - { series: 'playmark_certificate_expires_timestamp_seconds{instance="ap-1",listener="replication"}', values: 2000000000x19 }
      - { series: 'playmark_certificate_expires_timestamp_seconds{instance="eu-1",listener="replication"}', values: 2000000000x19 }
      - { series: 'playmark_certificate_expires_timestamp_seconds{instance="us-1",listener="replication"}', values: 2000000000x19 }
      - { series: 'playmark_clock_offset_seconds{instance="ap-1"}', values: 0x19 }
      - { series: 'playmark_clock_offset_seconds{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_clock_offset_seconds{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_clock_unconfirmed_seconds{instance="ap-1"}', values: 0x19 }
      - { series: 'playmark_clock_unconfirmed_seconds{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_clock_unconfirmed_seconds{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_corrupt_registers_total{instance="ap-1"}', values: 0x19 }
      - { series: 'playmark_corrupt_registers_total{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_corrupt_registers_total{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_disk_full{instance="ap-1"}', values: 0x19 }
      - { series: 'playmark_disk_full{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_disk_full{instance="us-1"}', values: 0x2 1x16 }
      - { series: 'playmark_driver_stalled_seconds{instance="ap-1"}', values: 0x19 }
      - { series: 'playmark_driver_stalled_seconds{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_driver_stalled_seconds{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_incarnations_total{instance="ap-1"}', values: 1x19 }
      - { series: 'playmark_incarnations_total{instance="eu-1"}', values: 1x19 }
      - { series: 'playmark_incarnations_total{instance="us-1"}', values: 1x19 }
      - { series: 'playmark_peer_up{instance="ap-1",peer="eu-1",peer_region="eu"}', values: 1x19 }
      - { series: 'playmark_peer_up{instance="ap-1",peer="us-1",peer_region="us"}', values: 1x19 }
      - { series: 'playmark_peer_up{instance="eu-1",peer="ap-1",peer_region="ap"}', values: 1x19 }
      - { series: 'playmark_peer_up{instance="eu-1",peer="us-1",peer_region="us"}', values: 1x19 }
      - { series: 'playmark_peer_up{instance="us-1",peer="ap-1",peer_region="ap"}', values: 1x19 }
      - { series: 'playmark_peer_up{instance="us-1",peer="eu-1",peer_region="eu"}', values: 1x19 }
      - { series: 'playmark_ready{instance="ap-1"}', values: 1x19 }
      - { series: 'playmark_ready{instance="eu-1"}', values: 1x19 }
      - { series: 'playmark_ready{instance="us-1"}', values: 1x19 }
      - { series: 'playmark_reload_errors{instance="ap-1"}', values: 0x19 }
      - { series: 'playmark_reload_errors{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_reload_errors{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_replication_lag_seconds{instance="ap-1",peer_region="eu"}', values: 0x19 }
      - { series: 'playmark_replication_lag_seconds{instance="ap-1",peer_region="us"}', values: 0x19 }
      - { series: 'playmark_replication_lag_seconds{instance="eu-1",peer_region="ap"}', values: 0x19 }
      - { series: 'playmark_replication_lag_seconds{instance="eu-1",peer_region="us"}', values: 0x19 }
      - { series: 'playmark_replication_lag_seconds{instance="us-1",peer_region="ap"}', values: 0x2 6 18.3 22.4 27.5 37.6 53.8 70.9 83.1 100.2 117.8 129.4 145.9 159 174.8 188.5 205.2 220.7 }
      - { series: 'playmark_replication_lag_seconds{instance="us-1",peer_region="eu"}', values: 0x2 7.6 25.2 29.2 35.4 44.9 62.4 77.3 90.4 107.2 119.9 136 149.2 166.7 182.9 195.9 208.3 223.1 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="ap-1",kind="write",status="2xx",le="+Inf"}', values: _ 4 7 12 13 14 15 17 21 25 28 31 34 38 42 44 47 49 53 57 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="ap-1",kind="write",status="2xx",le="0.1"}', values: _ 0 2 3x3 4x1 6 8 10 11 13 14 15x2 16 18 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="ap-1",kind="write",status="2xx",le="0.2"}', values: _ 0 3 4x3 6 7 10 12 15 16 18 19 20x2 21 23 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="ap-1",kind="write",status="2xx",le="0.5"}', values: _ 3 6 9 10 11 12 14 16 20 22 25 27 30 33 34x1 35 38 42 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="eu-1",kind="write",status="2xx",le="+Inf"}', values: _ 3 6 11 13 14 15 17 21 25 28 31 34 38 41 44 47 49 52 56 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="eu-1",kind="write",status="2xx",le="0.1"}', values: _ 0 1 2 3x1 4 5 6 7x1 8x1 10x1 12x1 13 14 16 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="eu-1",kind="write",status="2xx",le="0.2"}', values: _ 0 1 2 3x1 4 5 7 9x1 11x1 14x1 16x1 17 18 20 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="eu-1",kind="write",status="2xx",le="0.5"}', values: _ 3 5 9 10x1 11 12 15 19 21 24 27 30 31 34 35 37 40 44 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="us-1",kind="write",status="2xx",le="+Inf"}', values: _ 3 6 10x16 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="us-1",kind="write",status="2xx",le="0.1"}', values: _ 0 1x17 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="us-1",kind="write",status="2xx",le="0.2"}', values: _ 0 1 2x16 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="us-1",kind="write",status="2xx",le="0.5"}', values: _ 2 4 7x16 }
      - { series: 'playmark_request_duration_seconds_count{instance="ap-1",kind="write",status="2xx"}', values: _ 4 7 12 13 14 15 17 21 25 28 31 34 38 42 44 47 49 53 57 }
      - { series: 'playmark_request_duration_seconds_count{instance="eu-1",kind="write",status="2xx"}', values: _ 3 6 11 13 14 15 17 21 25 28 31 34 38 41 44 47 49 52 56 }
      - { series: 'playmark_request_duration_seconds_count{instance="us-1",kind="write",status="2xx"}', values: _ 3 6 10x16 }
      - { series: 'playmark_scrub_errors_total{instance="ap-1"}', values: 0x19 }
      - { series: 'playmark_scrub_errors_total{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_scrub_errors_total{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_setting_info{instance="ap-1",key="limits.titles_per_profile",value="10000"}', values: 1x19 }
      - { series: 'playmark_setting_info{instance="ap-1",key="playback.completed_percent",value="95"}', values: 1x19 }
      - { series: 'playmark_setting_info{instance="ap-1",key="tokens.secret_file",value="8151a1f1"}', values: 1x19 }
      - { series: 'playmark_setting_info{instance="eu-1",key="limits.titles_per_profile",value="10000"}', values: 1x19 }
      - { series: 'playmark_setting_info{instance="eu-1",key="playback.completed_percent",value="95"}', values: 1x19 }
      - { series: 'playmark_setting_info{instance="eu-1",key="tokens.secret_file",value="8151a1f1"}', values: 1x19 }
      - { series: 'playmark_setting_info{instance="us-1",key="limits.titles_per_profile",value="10000"}', values: 1x19 }
      - { series: 'playmark_setting_info{instance="us-1",key="playback.completed_percent",value="95"}', values: 1x19 }
      - { series: 'playmark_setting_info{instance="us-1",key="tokens.secret_file",value="8151a1f1"}', values: 1x19 }
      - { series: 'up{job="playmark",instance="ap-1"}', values: 1x19 }
      - { series: 'up{job="playmark",instance="eu-1"}', values: 1x19 }
      - { series: 'up{job="playmark",instance="us-1"}', values: 1x19 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m30s
        exp_samples: [{ labels: '{alertname="PlaymarkNodeUnavailable"}', value: 1 }]
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m45s
        exp_samples: [{ labels: '{alertname="PlaymarkNodeUnavailable"}', value: 1 }]
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 4m45s
        exp_samples: [{ labels: '{alertname="PlaymarkNodeUnavailable"}', value: 1 }]
  - name: The clock is wrong. That of `ap` is an hour ahead.
    interval: 15s
    input_series:
      - { series: 'playmark_anti_entropy_mismatches_total{instance="ap-1"}', values: 0x2 stale _ 0x14 }
      - { series: 'playmark_anti_entropy_mismatches_total{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_anti_entropy_mismatches_total{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_build_info{instance="ap-1",node_region="ap"}', values: 1x2 stale _ 1x14 }
      - { series: 'playmark_build_info{instance="eu-1",node_region="eu"}', values: 1x19 }
      - { series: 'playmark_build_info{instance="us-1",node_region="us"}', values: 1x19 }
      - { series: 'playmark_certificate_expires_timestamp_seconds{instance="ap-1",listener="replication"}', values: 2000000000x19 }
      - { series: 'playmark_certificate_expires_timestamp_seconds{instance="eu-1",listener="replication"}', values: 2000000000x19 }
      - { series: 'playmark_certificate_expires_timestamp_seconds{instance="us-1",listener="replication"}', values: 2000000000x19 }
      - { series: 'playmark_clock_offset_seconds{instance="ap-1"}', values: 0x2 stale _ 0x1 3600.2 0 3600.2 3600.6 3600.2 3600.3 3600.1 3600.3x2 0 3600.2 3600.1 }
      - { series: 'playmark_clock_offset_seconds{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_clock_offset_seconds{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_clock_unconfirmed_seconds{instance="ap-1"}', values: 0x2 stale _ 3600.3x1 0 3600.1 0x7 3600.6 0x1 }
      - { series: 'playmark_clock_unconfirmed_seconds{instance="eu-1"}', values: 0x4 -3600 -3599.5 0x12 }
      - { series: 'playmark_clock_unconfirmed_seconds{instance="us-1"}', values: 0x16 4.4 0x1 }
      - { series: 'playmark_corrupt_registers_total{instance="ap-1"}', values: 0x2 stale _ 0x14 }
      - { series: 'playmark_corrupt_registers_total{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_corrupt_registers_total{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_disk_full{instance="ap-1"}', values: 0x2 stale _ 0x14 }
      - { series: 'playmark_disk_full{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_disk_full{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_driver_stalled_seconds{instance="ap-1"}', values: 0x2 stale _ 0x14 }
      - { series: 'playmark_driver_stalled_seconds{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_driver_stalled_seconds{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_incarnations_total{instance="ap-1"}', values: 1x2 stale _ 1x14 }
      - { series: 'playmark_incarnations_total{instance="eu-1"}', values: 1x19 }
      - { series: 'playmark_incarnations_total{instance="us-1"}', values: 1x19 }
      - { series: 'playmark_peer_up{instance="ap-1",peer="eu-1",peer_region="eu"}', values: 1x19 }
      - { series: 'playmark_peer_up{instance="ap-1",peer="us-1",peer_region="us"}', values: 1x19 }
      - { series: 'playmark_peer_up{instance="eu-1",peer="ap-1",peer_region="ap"}', values: 1x19 }
      - { series: 'playmark_peer_up{instance="eu-1",peer="us-1",peer_region="us"}', values: 1x19 }
      - { series: 'playmark_peer_up{instance="us-1",peer="ap-1",peer_region="ap"}', values: 1x19 }
      - { series: 'playmark_peer_up{instance="us-1",peer="eu-1",peer_region="eu"}', values: 1x19 }
      - { series: 'playmark_ready{instance="ap-1"}', values: 1x2 stale _ 1x14 }
      - { series: 'playmark_ready{instance="eu-1"}', values: 1x19 }
      - { series: 'playmark_ready{instance="us-1"}', values: 1x19 }
      - { series: 'playmark_reload_errors{instance="ap-1"}', values: 0x2 stale _ 0x14 }
      - { series: 'playmark_reload_errors{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_reload_errors{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_replication_lag_seconds{instance="ap-1",peer_region="eu"}', values: 0x2 stale _ 0x2 3.3 0x7 16.4 0x1 }
      - { series: 'playmark_replication_lag_seconds{instance="ap-1",peer_region="us"}', values: 0x2 stale _ 15.1 0x13 }
      - { series: 'playmark_replication_lag_seconds{instance="eu-1",peer_region="ap"}', values: 0x2 15.2 21.2 0x11 0.9 13.3 0 }
      - { series: 'playmark_replication_lag_seconds{instance="eu-1",peer_region="us"}', values: 0x16 7.8 22.8 0 }
      - { series: 'playmark_replication_lag_seconds{instance="us-1",peer_region="ap"}', values: 0x2 16.2 23.2 0x14 }
      - { series: 'playmark_replication_lag_seconds{instance="us-1",peer_region="eu"}', values: 0x5 16.8 0x12 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="ap-1",kind="write",status="2xx",le="+Inf"}', values: 1 4 7 stale _x2 1x2 2 3x6 5 6x1 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="ap-1",kind="write",status="2xx",le="0.1"}', values: 0 1 3 stale _x2 0x13 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="ap-1",kind="write",status="2xx",le="0.2"}', values: 0 1 3 stale _x2 0x2 1x10 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="ap-1",kind="write",status="2xx",le="0.5"}', values: 1 4 7 stale _x2 1x2 2 3x9 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="eu-1",kind="write",status="2xx",le="+Inf"}', values: 1 4 6 9 11 13 14 16 19 22 26 29 32 36 39 41 45 47 49 53 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="eu-1",kind="write",status="2xx",le="0.1"}', values: 1 2x1 3x2 4 5 6 7 9 10x1 11x2 12 13 15 17 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="eu-1",kind="write",status="2xx",le="0.2"}', values: 1 2x1 3x2 4 5 6 7 9 11x1 13x2 14 15 17 19 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="eu-1",kind="write",status="2xx",le="0.5"}', values: 1 3 4 7 9 10 11 13 16 19 23 26 29 33 35 36 37 38 40 44 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="us-1",kind="write",status="2xx",le="+Inf"}', values: 1 4 7 9 11 13 14 16 19 22 26 29 32 36 40 41 45 47 49 53 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="us-1",kind="write",status="2xx",le="0.1"}', values: 0 2x1 3x3 4x1 7 9 11x1 12 13x1 16 17 18 20 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="us-1",kind="write",status="2xx",le="0.2"}', values: 0 3x1 4x3 5 6 9 11 13 14 16 17x1 21 22 23 25 }
      - { series: 'playmark_request_duration_seconds_bucket{instance="us-1",kind="write",status="2xx",le="0.5"}', values: 0 3 5 7 9x1 10 11 13 16 20 23 26 30 33x1 37 38 40 44 }
      - { series: 'playmark_request_duration_seconds_count{instance="ap-1",kind="write",status="2xx"}', values: 1 4 7 stale _x2 1x2 2 3x6 5 6x1 }
      - { series: 'playmark_request_duration_seconds_count{instance="eu-1",kind="write",status="2xx"}', values: 1 4 6 9 11 13 14 16 19 22 26 29 32 36 39 41 45 47 49 53 }
      - { series: 'playmark_request_duration_seconds_count{instance="us-1",kind="write",status="2xx"}', values: 1 4 7 9 11 13 14 16 19 22 26 29 32 36 40 41 45 47 49 53 }
      - { series: 'playmark_scrub_errors_total{instance="ap-1"}', values: 0x2 stale _ 0x14 }
      - { series: 'playmark_scrub_errors_total{instance="eu-1"}', values: 0x19 }
      - { series: 'playmark_scrub_errors_total{instance="us-1"}', values: 0x19 }
      - { series: 'playmark_setting_info{instance="ap-1",key="limits.titles_per_profile",value="10000"}', values: 1x2 stale _ 1x14 }
      - { series: 'playmark_setting_info{instance="ap-1",key="playback.completed_percent",value="95"}', values: 1x2 stale _ 1x14 }
      - { series: 'playmark_setting_info{instance="ap-1",key="tokens.secret_file",value="5b4c4cb0"}', values: 1x2 stale _ 1x14 }
      - { series: 'playmark_setting_info{instance="eu-1",key="limits.titles_per_profile",value="10000"}', values: 1x19 }
      - { series: 'playmark_setting_info{instance="eu-1",key="playback.completed_percent",value="95"}', values: 1x19 }
      - { series: 'playmark_setting_info{instance="eu-1",key="tokens.secret_file",value="5b4c4cb0"}', values: 1x19 }
      - { series: 'playmark_setting_info{instance="us-1",key="limits.titles_per_profile",value="10000"}', values: 1x19 }
      - { series: 'playmark_setting_info{instance="us-1",key="playback.completed_percent",value="95"}', values: 1x19 }
      - { series: 'playmark_setting_info{instance="us-1",key="tokens.secret_file",value="5b4c4cb0"}', values: 1x19 }
      - { series: 'up{job="playmark",instance="ap-1"}', values: 1x2 0x1 1x14 }
      - { series: 'up{job="playmark",instance="eu-1"}', values: 1x19 }
      - { series: 'up{job="playmark",instance="us-1"}', values: 1x19 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples: [{ labels: '{alertname="PlaymarkNodeUnavailable"}', value: 1 }]
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m45s
        exp_samples: [{ labels: '{alertname="PlaymarkNodeUnavailable"}', value: 1 }]
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2h]))
        eval_time: 4m45s
        exp_samples: [{ labels: '{alertname="PlaymarkNodeUnavailable"}', value: 1 }]

  - name: The Prometheus of `us` sees a partition from `eu`, also while restarts reset the lag. Then it heals.
    interval: 15s
    input_series:
      - { series: 'playmark_build_info{instance="us-0",node_region="us",node_cluster="demo"}', values: 1x60 }
      - { series: 'playmark_build_info{instance="us-1",node_region="us",node_cluster="demo"}', values: 1x60 }
      - { series: 'playmark_peer_up{instance="us-0",peer="us-1",peer_region="us"}', values: 1x60 }
      - { series: 'playmark_peer_up{instance="us-1",peer="us-0",peer_region="us"}', values: 1x60 }
      - { series: 'playmark_peer_up{instance="us-0",peer="eu-0",peer_region="eu"}', values: 1x2 0x16 1x9 }
      - { series: 'playmark_peer_up{instance="us-1",peer="eu-0",peer_region="eu"}', values: 1x2 0x16 1x9 }
      - { series: 'playmark_replication_lag_seconds{instance="us-0",peer_region="eu"}', values: 0x2 15+15x5 2+15x10 0x9 }
      - { series: 'playmark_replication_lag_seconds{instance="us-1",peer_region="eu"}', values: 0x2 15+15x6 2+15x9 0x9 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="PlaymarkRegionDisconnected",node_cluster="demo",peer_region="eu"}', value: 1 }
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 2m30s
        exp_samples:
          - { labels: '{alertname="PlaymarkRegionDisconnected",node_cluster="demo",peer_region="eu"}', value: 1 }
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 4m30s
        exp_samples:
          - { labels: '{alertname="PlaymarkRegionDisconnected",node_cluster="demo",peer_region="eu"}', value: 1 }
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 5m30s
        exp_samples: []

  - name: One Prometheus sees a partition of two regions from both sides, beside another cluster without one.
    interval: 15s
    input_series:
      - { series: 'playmark_build_info{instance="eu-0",node_region="eu",node_cluster="demo"}', values: 1x60 }
      - { series: 'playmark_build_info{instance="us-0",node_region="us",node_cluster="demo"}', values: 1x60 }
      - { series: 'playmark_peer_up{instance="eu-0",peer="us-0",peer_region="us"}', values: 0x20 }
      - { series: 'playmark_peer_up{instance="us-0",peer="eu-0",peer_region="eu"}', values: 0x20 }
      - { series: 'playmark_replication_lag_seconds{instance="eu-0",peer_region="us"}', values: 0+15x20 }
      - { series: 'playmark_replication_lag_seconds{instance="us-0",peer_region="eu"}', values: 0+15x20 }
      - { series: 'playmark_build_info{instance="other",node_region="us",node_cluster="other"}', values: 1x60 }
      - { series: 'playmark_peer_up{instance="other",peer="eu-0",peer_region="eu"}', values: 1x20 }
      - { series: 'playmark_replication_lag_seconds{instance="other",peer_region="eu"}', values: 0x20 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="PlaymarkRegionDisconnected",node_cluster="demo",peer_region="eu"}', value: 1 }
          - { labels: '{alertname="PlaymarkRegionDisconnected",node_cluster="demo",peer_region="us"}', value: 1 }
