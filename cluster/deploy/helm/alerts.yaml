# Prometheus alerts. Page on `critical` ones, which affect players. A `warning` can wait until morning.
# The rules work with one global Prometheus or with one per region. A regional one reports a failed remote region as
# PlaymarkRegionDisconnected, and compares settings only among the nodes it scrapes. In a partition, both sides page.
#
# One incident raises one kind of critical alert: each ignores what an alert above it explains, except that a
# node's own fault takes precedence. Warnings are never suppressed, and Alertmanager needs no inhibition rules.
# A node is faulty if it reports a cause itself, or is down while its load balancer responds. A machine is silent if
# neither responds, or if the node is down and there is no probe.
#
# `runbook` names a section of Playmark's documentation, which the Debian package installs in /usr/share/doc/playmark.
# If you publish it for your team, replace each with a `runbook_url` that points there.

groups:
  - name: playmark
    # Some rules look back only 45 s, and Prometheus evaluates once a minute by default.
    interval: 15s
    rules:
      # Reasons why a node cannot serve. They share one alert, which keeps firing if the reason changes.
      - record: playmark:node_fault
        # Its load balancer is responding, so the machine and the network are up.
        expr: count by (instance) (up{job="playmark"} == 0 and on (instance) probe_http_status_code{job="playmark-probe"} > 0)
        labels: { cause: It is not responding }
      - record: playmark:node_fault
        # A node may take a few minutes to catch up after starting.
        expr: >-
          count by (instance) (
            max_over_time(playmark_ready[4m]) == 0
            and on (instance) max_over_time(playmark_ready[1m] offset 4m)
            and on (instance) up{job="playmark"} == 1
          )
        labels: { cause: It is not ready }
      - record: playmark:node_fault
        # The range bridges the moments when the store is open between failures.
        expr: count by (instance) (max_over_time(playmark_store_failed[45s]) == 1)
        labels: { cause: Its disk is failing }
      - record: playmark:node_fault
        expr: count by (instance) (playmark_disk_full == 1)
        labels: { cause: Its disk is full }
      - record: playmark:node_fault
        # The range bridges the short gaps between stalls on a hanging disk.
        expr: count by (instance) (max_over_time(playmark_driver_stalled_seconds[45s]) > 0)
        labels: { cause: Its disk is slow or its driver has stalled }
      - record: playmark:node_fault
        # A busy machine occasionally loses its peer majority.
        expr: >-
          count by (instance) (
            max_over_time(playmark_clock_offset_seconds[1m]) > 0 or min_over_time(playmark_clock_offset_seconds[1m]) < 0
          )
        labels: { cause: Its clock is wrong }
      - record: playmark:node_fault
        expr: max by (instance) (playmark_certificate_expires_timestamp_seconds < bool time()) > 0
        labels: { cause: Its certificate has expired }
      - record: playmark:node_fault
        expr: count by (instance) (playmark_cells_error == 1)
        labels: { cause: Its cells file is wrong }

      # Each target's cluster and region, even while it is down.
      - record: playmark:node_info
        expr: >-
          group by (instance, node_cluster, node_region) (max_over_time(playmark_build_info[1d]))
          and on (instance) up{job="playmark"}
      # Regions where every node is faulty.
      - record: playmark:region_fault
        expr: >-
          count by (node_cluster, node_region) (playmark:node_info and on (instance) playmark:node_fault)
          == count by (node_cluster, node_region) (playmark:node_info)
      - record: playmark:region_heartbeats:rate2m
        # Not by cell, because a split moves the heartbeats to other cells.
        expr: >-
          sum by (node_region) (
            rate(playmark_heartbeats_total[2m])
            * on (instance) group_left (node_region) max by (instance, node_region) (playmark_build_info)
          )

      - alert: PlaymarkRegionDisconnected
        # One alert per region that no healthy node in another region is connected to. From outside, a partition
        # and a regional outage look the same. The rule uses links rather than lag, which resets on every restart.
        # Nodes report lag only for other regions. A relayed link counts, even if this Prometheus cannot see the relay.
        expr: >-
          max by (node_cluster, peer_region) (
            (
              (playmark_peer_relayed == 1 or playmark_peer_up)
              and on (instance, peer_region) playmark_replication_lag_seconds
              unless on (instance) playmark:node_fault
            )
            * on (instance) group_left (node_cluster) max by (instance, node_cluster) (playmark_build_info)
          ) == 0
          unless on (node_cluster, peer_region) label_replace(playmark:region_fault, "peer_region", "$1", "node_region", "(.+)")
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'A partition separates {{ $labels.peer_region }} from{{ range $index, $other := printf "group by (node_region) (playmark_build_info{node_cluster=%q,node_region!=%q})" $labels.node_cluster $labels.peer_region | query | sortByLabel "node_region" }}{{ if $index }} and{{ end }} {{ $other.Labels.node_region }}{{ end }}, or {{ $labels.peer_region }} is down. Viewers may resume at stale positions.'
          runbook: docs/operations/runbooks.md#playmarkregiondisconnected
      - alert: PlaymarkNodeUnavailable
        # The alert above covers silent machines in a disconnected region.
        expr: >-
          count by (instance) (
            playmark:node_fault
            or (
              up{job="playmark"} == 0
              unless on (instance) (
                label_replace(playmark:node_info, "peer_region", "$1", "node_region", "(.+)")
                and on (node_cluster, peer_region) ALERTS{alertname="PlaymarkRegionDisconnected"}
              )
            )
          )
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} is unavailable, so players must use other nodes.{{ range printf "playmark:node_fault{instance=%q}" $labels.instance | query | sortByLabel "cause" }} {{ .Labels.cause }}.{{ else }} It is not responding.{{ end }}'
          runbook: docs/operations/runbooks.md#playmarknodeunavailable
      - alert: PlaymarkUnreachable
        # The alerts above cover a node that is silent too, and a load balancer that answers but has no ready node.
        expr: >-
          max by (instance) (
            probe_ssl_earliest_cert_expiry{job="playmark-probe"} < time()
            or (
              probe_success{job="playmark-probe"} == 0
              unless on (instance) (
                up{job="playmark"} == 0
                or (playmark_ready == 0 and on (instance) probe_http_status_code{job="playmark-probe"} > 0)
              )
            )
          )
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Players cannot connect to {{ $labels.instance }}. {{ if gt $value 0.0 }}Its load balancer's certificate has expired.{{ else }}Its load balancer is failing the probe.{{ end }}"
          runbook: docs/operations/runbooks.md#playmarkunreachable
      - alert: PlaymarkRequestsFail
        # The node decides, because only it can tell one bad client from many viewers. The range bridges short gaps.
        # One client's invalid requests cannot fire this while someone plays and a title was started in the last
        # 5 minutes, but a distributed flood can. A backend that reads only "continue watching", with an unknown key,
        # shows up only in the request counters. Unready and recently faulty nodes have their own alert.
        expr: >-
          count by (instance) (max_over_time(playmark_requests_failing[1m]) == 1)
          unless on (instance) (max_over_time(playmark:node_fault[2m]) or playmark_ready == 0)
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: 'Players are getting errors from {{ $labels.instance }}{{ range $index, $failing := printf "max_over_time(playmark_requests_failing{instance=%q}[1m]) == 1" $labels.instance | query | sortByLabel "handler" }} {{ if $index }}and{{ else }}for{{ end }} {{ $failing.Labels.handler }}{{ end }}.{{ range printf "topk(1, sum by (code, reason) (rate(playmark_requests_total{instance=%q,code=~\"[45]..\",code!=\"404\",handler=~\"/v1/.*\"}[2m])))" $labels.instance | query }} Most are {{ .Labels.code }} {{ .Labels.reason }}.{{ end }}'
          runbook: docs/operations/runbooks.md#playmarkrequestsfail

      # Nodes that an alert above covers or soon will, and regions with only such nodes.
      - record: playmark:node_reported
        expr: >-
          playmark:node_info
          and on (instance) (
            up{job="playmark"} == 0
            or playmark_ready == 0
            or ALERTS{alertname=~"PlaymarkNodeUnavailable|PlaymarkUnreachable|PlaymarkRequestsFail"}
          )
      - record: playmark:region_reported
        expr: >-
          count by (node_cluster, node_region) (playmark:node_reported)
          == count by (node_cluster, node_region) (playmark:node_info)

      - alert: PlaymarkHeartbeatsStopped
        # Catches causes that nodes cannot see, such as DNS or an ingress. Viewers go to bed one by one, so only a sudden
        # drop counts, from a rate that implies at least 20 players. The alert fires until heartbeats return,
        # for up to a day. It ignores a region where an alert above covers all of a cluster's nodes.
        expr: >-
          (
            playmark:region_heartbeats:rate2m offset 6m >= 20
            unless playmark:region_heartbeats:rate2m > 0.02 * playmark:region_heartbeats:rate2m offset 6m
            or (
              max_over_time(playmark:region_heartbeats:rate2m[1d])
              and on (node_region) ALERTS{alertname="PlaymarkHeartbeatsStopped", alertstate="firing"}
              unless playmark:region_heartbeats:rate2m > 0
            )
          )
          unless on (node_region) playmark:region_reported
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Players in {{ $labels.node_region }} are not saving positions: their heartbeats stopped abruptly."
          runbook: docs/operations/runbooks.md#playmarkheartbeatsstopped

      - alert: PlaymarkMemberMissing
        # A pod that fails to start, or was scaled down without leaving, is not a Prometheus target.
        expr: >-
          max by (node_cluster, peer_region, peer) (
            (playmark_peer_up unless on (instance, peer_region) playmark_replication_lag_seconds)
            * on (instance) group_left (node_cluster) max by (instance, node_cluster) (playmark_build_info)
          ) == 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.peer }} is a member of {{ $labels.node_cluster }}, but no other node in {{ $labels.peer_region }} is connected to it."
          runbook: docs/operations/runbooks.md#playmarkmembermissing
      - alert: PlaymarkReplicationLag
        expr: >-
          (playmark_replication_lag_seconds > 30)
          * on (instance) group_left (node_cluster) max by (instance, node_cluster) (playmark_build_info)
          and on (node_cluster, peer_region) (playmark_peer_up == 1)
          * on (instance) group_left (node_cluster) max by (instance, node_cluster) (playmark_build_info)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Viewers may resume at stale positions: {{ $labels.instance }} is {{ $value | humanizeDuration }} behind {{ $labels.peer_region }}."
          runbook: docs/operations/runbooks.md#playmarkreplicationlag
      - alert: PlaymarkWritesSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(playmark_request_duration_seconds_bucket{kind="write",status="2xx"}[5m]))) > 0.2
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Write latency on {{ $labels.instance }} is high: p99 is {{ $value | humanizeDuration }}."
          runbook: docs/operations/runbooks.md#playmarkwritesslow
      - alert: PlaymarkDriverBusy
        expr: rate(playmark_driver_busy_seconds_total[5m]) > 0.7
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The driver on {{ $labels.instance }} is busy {{ $value | humanizePercentage }} of the time. The cluster is close to its write capacity."
          runbook: docs/operations/runbooks.md#playmarkdriverbusy
      - alert: PlaymarkClockUnconfirmed
        expr: playmark_clock_unconfirmed_seconds != 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The clock on {{ $labels.instance }} may be off by {{ $value }} s, but there is no peer majority to confirm it."
          runbook: docs/operations/runbooks.md#playmarkclockunconfirmed
      - alert: PlaymarkDiskFillsUp
        # The short range resolves the alert once growth stops, as it does after a new node's bootstrap.
        expr: >-
          predict_linear(playmark_disk_free_bytes[6h], 86400) < 0
          and predict_linear(playmark_disk_free_bytes[30m], 86400) < 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "At the current rate, the disk on {{ $labels.instance }} will be full within a day. All nodes in a cluster store the same data, so check the others too."
          runbook: docs/operations/runbooks.md#playmarkdiskfillsup
      - alert: PlaymarkReloadError
        expr: playmark_reload_errors > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is using the previous version of a file that is now invalid, and would fail to restart. See `reload_errors` in its status."
          runbook: docs/operations/runbooks.md#playmarkreloaderror
      - alert: PlaymarkIssuerFetchFails
        # The node retries every 30 s.
        expr: playmark_issuer_error == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot fetch the issuer's keys and will reject access tokens after the next key rotation."
          runbook: docs/operations/runbooks.md#playmarkissuerfetchfails
      - alert: PlaymarkSettingsDiffer
        # Compares nodes in the same cluster or with the same layout. `for` allows time to rotate a secret.
        expr: >-
          count by (node_cluster, layout, key) (count by (node_cluster, layout, key, value) (
            playmark_setting_info
            * on (instance) group_left (node_cluster, layout) (
              max by (instance, layout) (playmark_cell_info)
              or on (instance) max by (instance, node_cluster) (playmark_build_info)
            )
          )) > 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Nodes disagree on the value of {{ $labels.key }}."
          runbook: docs/operations/runbooks.md#playmarksettingsdiffer
      - alert: PlaymarkReplicaRestarted
        expr: changes(playmark_incarnations_total[1h]) > 0 and playmark_incarnations_total > 1
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} restarted its replica after a store failure. See `last_failure` in its status."
          runbook: docs/operations/runbooks.md#playmarkreplicarestarted
      - alert: PlaymarkDataRepaired
        expr: increase(playmark_anti_entropy_mismatches_total[1h]) > 0 or increase(playmark_corrupt_registers_total[1h]) > 0 or increase(playmark_scrub_errors_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Peers repaired lost, corrupt or modified registers on {{ $labels.instance }}. Check its disk and memory."
          runbook: docs/operations/runbooks.md#playmarkdatarepaired
      - alert: PlaymarkProfileFull
        expr: increase(playmark_titles_refused_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refuses the new titles of a profile that has reached `limits.titles_per_profile`."
          runbook: docs/operations/runbooks.md#playmarkprofilefull
      - alert: PlaymarkBackupOverdue
        # Raise the limit if `backup.interval_h` is longer than a day. A clock that is ahead gives a negative age.
        expr: abs(time() - playmark_backup_last_success_timestamp_seconds) > 2 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The last backup of {{ $labels.instance }} is over two days old or dated in the future. Check its log."
          runbook: docs/operations/runbooks.md#playmarkbackupoverdue
      - alert: PlaymarkUploadOverdue
        # Each file of a backup counts as a success, so a large upload does not fire this.
        expr: time() - playmark_upload_last_success_timestamp_seconds > 300
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The bucket is missing the latest backups and erasures from {{ $labels.instance }}: no upload has succeeded for over an hour."
          runbook: docs/operations/runbooks.md#playmarkuploadoverdue
      - alert: PlaymarkPurgeOverdue
        # A clock that is ahead gives a negative age.
        expr: abs(time() - playmark_purge_last_success_timestamp_seconds) > 8 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Files on {{ $labels.instance }} may still contain data erased over eight days ago. See `purge` in its status."
          runbook: docs/operations/runbooks.md#playmarkpurgeoverdue
      - alert: PlaymarkCertificateExpires
        # An expired certificate raises a critical alert instead.
        expr: >-
          (
            max by (instance, listener) (playmark_certificate_expires_timestamp_seconds)
            or label_replace(
              max by (instance) (probe_ssl_earliest_cert_expiry{job="playmark-probe"}), "listener", "load balancer", "", ""
            )
          ) - time() > 0 < 14 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.listener }} certificate for {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          runbook: docs/operations/runbooks.md#playmarkcertificateexpires
      - alert: PlaymarkMonitoringFails
        expr: >-
          count by (instance, service) (
            up{job="playmark-monitoring"} == 0
            or increase(alertmanager_notifications_failed_total{job="playmark-monitoring"}[15m]) > 0
          )
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: "Alerts may be lost: {{ $labels.service }} on {{ $labels.instance }} is down or cannot send notifications."
          runbook: docs/operations/runbooks.md#playmarkmonitoringfails

  # These never fire for a single cluster.
  - name: playmark-cells
    interval: 15s
    rules:
      - alert: PlaymarkCellUnreachable
        # A cell's `role` is `first` without a predecessor, `successor` if this retired cell forwards to it, and
        # otherwise `standby`.
        # A cell on standby gets no requests yet and may be down. Each region has its own addresses for a cell.
        # Node alerts never suppress this one, because they imply that other nodes are serving the viewers.
        expr: >-
          max by (node_region, peer_cell) (
            playmark_cell_up{role!="standby"}
            * on (instance) group_left (node_region) max by (instance, node_region) (playmark_build_info)
          ) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Viewers in cell {{ $labels.peer_cell }} are getting errors: no node in {{ $labels.node_region }} can reach a ready node in that cell."
          runbook: docs/operations/runbooks.md#playmarkcellunreachable
      - alert: PlaymarkForwardingFails
        # `for` is longer than the rate window, which still reflects an outage after it ends.
        # The rule ignores a cell that is unreachable, or whose node in that region has an alert of its own.
        expr: >-
          count by (node_region, peer_cell) (
            (
              sum by (instance, peer_cell) (rate(playmark_forwarded_requests_total{result="failed"}[2m])) > 0.1
              > 0.01 * sum by (instance, peer_cell) (rate(playmark_forwarded_requests_total[2m]))
            )
            * on (instance) group_left (node_region) max by (instance, node_region) (playmark_build_info)
          )
          unless on (node_region, peer_cell) (
            ALERTS{alertname="PlaymarkCellUnreachable", alertstate="firing"}
            or label_replace(playmark:node_reported, "peer_cell", "$1", "node_cluster", "(.+)")
          )
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Over 1 % of viewer requests to cell {{ $labels.peer_cell }} are failing on {{ $value }} node(s) in {{ $labels.node_region }}."
          runbook: docs/operations/runbooks.md#playmarkforwardingfails
      - alert: PlaymarkCellsFilesDiffer
        # All nodes that list or belong to a cell need the same layout; a node without the file has none.
        # Grouping by cell avoids comparing separate services.
        expr: >-
          max(count by (peer_cell) (count by (peer_cell, layout) (
            playmark_cell_up * on (instance) group_left (layout) max by (instance, layout) (playmark_cell_info)
            or label_replace(
              playmark_cell_info or on (instance) playmark_build_info, "peer_cell", "$1", "node_cluster", "(.+)"
            )
          ))) > 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Nodes are using {{ $value }} different cell layouts. Run `playmark status` to see which nodes differ."
          runbook: docs/operations/runbooks.md#playmarkcellsfilesdiffer
      - alert: PlaymarkReshardUnfinished
        # The last pass copies everything. Raise the limit if that takes longer for your cells.
        expr: >-
          count by (node_cluster) (playmark_cell_info{state="filling"})
          and on (node_cluster)
          label_replace(playmark_cell_up{role="successor"}, "node_cluster", "$1", "peer_cell", "(.+)")
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Cell {{ $labels.node_cluster }} is serving viewers but may be missing data from the cell it replaces. Finish `playmark reshard`."
          runbook: docs/operations/runbooks.md#playmarkreshardunfinished
      - alert: PlaymarkRetiredCellRemains
        expr: count by (node_cluster) (playmark_cell_info{state="retired"})
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: "Cell {{ $labels.node_cluster }} was retired over a day ago. Erasures no longer reach its data."
          runbook: docs/operations/runbooks.md#playmarkretiredcellremains
