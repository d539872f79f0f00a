# Prometheus alerts. Page for `critical` ones, which affect players. `warning` can wait for the next day.
# They work in one Prometheus for all regions, and in one for each region. The last ones need a service with cells.
#
# `runbook` names a section of Playmark's documentation. The Debian package has that in /usr/share/doc/playmark.
# If you publish it for your team, make each one a `runbook_url` with that address.

groups:
  - name: playmark
    rules:
      - alert: PlaymarkDown
        expr: up{job="playmark"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not respond. Players use other nodes."
          runbook: docs/operations/monitoring.md#alerts
      - alert: PlaymarkNotReady
        expr: playmark_ready == 0 unless on (instance) playmark_cells_error == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} serves no players. `readiness` in its status shows the reason."
          runbook: docs/operations/cluster.md#readiness
      - alert: PlaymarkRegionDisconnected
        # One alert for each region to which no node of another region has a link. It reads links and not the lag,
        # which begins at 0 after each restart. A node has a lag only for the other regions.
        # If this Prometheus sees that all nodes of the region are down, PlaymarkDown says so instead.
        expr: >-
          max by (node_cluster, peer_region) (
            (playmark_peer_up and on (instance, peer_region) playmark_replication_lag_seconds)
            * on (instance) group_left (node_cluster) max by (instance, node_cluster) (playmark_build_info)
          ) == 0
          unless on (node_cluster, peer_region) label_replace(
            max_over_time(playmark_build_info[1d]) and on (instance) up == 0
            unless on (node_cluster, node_region) playmark_build_info,
            "peer_region", "$1", "node_region", "(.+)"
          )
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No monitored node of another region has a link to {{ $labels.peer_region }}. If it runs, both sides serve players, who may resume at old positions."
          runbook: docs/operations/monitoring.md#alerts
      - alert: PlaymarkMemberMissing
        # A pod that does not start, or was scaled away without leaving, is no target of Prometheus.
        expr: >-
          max by (node_cluster, peer_region, peer) (
            (playmark_peer_up unless on (instance, peer_region) playmark_replication_lag_seconds)
            * on (instance) group_left (node_cluster) max by (instance, node_cluster) (playmark_build_info)
          ) == 0
          unless on (node_cluster) (
            max_over_time(playmark_build_info[1d]) and on (instance) ALERTS{alertname="PlaymarkDown", alertstate="firing"}
          )
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.peer }} is a member of {{ $labels.node_cluster }}, but no other node of {{ $labels.peer_region }} has a link to it."
          runbook: docs/operations/monitoring.md#alerts
      - alert: PlaymarkReplicationLag
        expr: >-
          (playmark_replication_lag_seconds > 30)
          * on (instance) group_left (node_cluster) max by (instance, node_cluster) (playmark_build_info)
          and on (node_cluster, peer_region) (playmark_peer_up == 1)
          * on (instance) group_left (node_cluster) max by (instance, node_cluster) (playmark_build_info)
          unless on (node_cluster) ALERTS{alertname="PlaymarkRegionDisconnected", alertstate="firing"}
          unless on (instance) playmark_disk_full == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is {{ $value | humanizeDuration }} behind {{ $labels.peer_region }}."
          runbook: docs/operations/monitoring.md#alerts
      - alert: PlaymarkRequestErrors
        # Without the requests for other cells. Otherwise one failed cell would raise it for every node.
        expr: >-
          sum by (instance) (rate(playmark_request_duration_seconds_count{kind!="forwarded",status="5xx"}[5m]))
          > 0.01 * sum by (instance) (rate(playmark_request_duration_seconds_count{kind!="forwarded"}[5m]))
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} returns an error for more than 1 % of the players' requests."
          runbook: docs/operations/monitoring.md#alerts
      - alert: PlaymarkWritesSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(playmark_request_duration_seconds_bucket{kind="write",status="2xx"}[5m]))) > 0.2
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} needs {{ $value | humanizeDuration }} or more for 1 % of the writes."
          runbook: docs/operations/disks.md#slow-disk
      - alert: PlaymarkDriverBusy
        expr: rate(playmark_driver_busy_seconds_total[5m]) > 0.7
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The driver of {{ $labels.instance }} is busy {{ $value | humanizePercentage }} of the time. The cluster is near its limit of writes."
          runbook: docs/operations/monitoring.md#alerts
      - alert: PlaymarkClockOffset
        # On a busy machine, a majority of peers is missing now and then.
        expr: max_over_time(playmark_clock_offset_seconds[1m]) > 0 or min_over_time(playmark_clock_offset_seconds[1m]) < 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "The clock of {{ $labels.instance }} is off by {{ $value }} s. The node rejects writes."
          runbook: docs/operations/monitoring.md#clock-synchronisation
      - alert: PlaymarkClockUnconfirmed
        expr: playmark_clock_unconfirmed_seconds != 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.instance }} may be off by {{ $value }} s. No majority of its peers can confirm it."
          runbook: docs/operations/monitoring.md#clock-synchronisation
      - alert: PlaymarkDiskFillsUp
        # The short range ends the alert if the growth has ended, as after the first copy of a new node.
        expr: >-
          predict_linear(playmark_disk_free_bytes[6h], 86400) < 0
          and predict_linear(playmark_disk_free_bytes[30m], 86400) < 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "At its current rate, the disk of {{ $labels.instance }} is full within a day. All nodes of a cluster store the same data, so check the others too."
          runbook: docs/operations/disks.md#full-disk
      - alert: PlaymarkDiskFull
        expr: playmark_disk_full == 1
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} is full. The node rejects writes."
          runbook: docs/operations/disks.md#full-disk
      - alert: PlaymarkReloadError
        expr: playmark_reload_errors > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses the previous version of an invalid file, and would not start again. `reload_errors` in its status shows the error."
          runbook: docs/reference/configuration.md
      - alert: PlaymarkSettingsDiffer
        # Replacing a secret takes a while. It compares the nodes of a cluster, or all that list the same cells.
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
          summary: "Nodes have different values of {{ $labels.key }}."
          runbook: docs/operations/monitoring.md#alerts
      - alert: PlaymarkDriverStalled
        expr: playmark_driver_stalled_seconds > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The driver of {{ $labels.instance }} has stalled for {{ $value | humanizeDuration }}, and writes wait. `stalled` in its status shows the phase."
          runbook: docs/operations/disks.md#slow-disk
      - alert: PlaymarkReplicaRestarted
        expr: changes(playmark_incarnations_total[1h]) > 0 and playmark_incarnations_total > 1
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has restarted its replica after a store failure, a clock jump or a restored snapshot. `last_failure` in its status shows the reason."
          runbook: docs/operations/disks.md
      - alert: PlaymarkDataRepaired
        expr: increase(playmark_anti_entropy_mismatches_total[1h]) > 0 or increase(playmark_corrupt_registers_total[1h]) > 0 or increase(playmark_scrub_errors_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Registers of {{ $labels.instance }} were lost, corrupt or changed. Peers have repaired them. Check disk and memory."
          runbook: docs/operations/disks.md#damaged-files
      - alert: PlaymarkBackupOverdue
        # Raise the limit if `backup.interval_h` is longer than a day. A clock that is ahead gives a negative age.
        expr: abs(time() - playmark_backup_last_success_timestamp_seconds) > 2 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The last backup of {{ $labels.instance }} is older than two days, or dated in the future. The log shows why."
          runbook: docs/operations/backups.md
      - alert: PlaymarkPurgeOverdue
        # A clock that is ahead gives a negative age.
        expr: abs(time() - playmark_purge_last_success_timestamp_seconds) > 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The files of {{ $labels.instance }} may have data that was erased over a day ago. `purge` in its status shows why."
          runbook: docs/operations/retention.md#purging-erased-data
      - alert: PlaymarkCertificateExpires
        expr: playmark_certificate_expires_timestamp_seconds - time() < 14 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The certificate of {{ $labels.instance }} ({{ $labels.listener }}) expires in {{ $value | humanizeDuration }}."
          runbook: docs/operations/nodes.md#renewing-certificates
      - alert: PlaymarkCellUnreachable
        # A cell on standby gets no requests yet, and need not run. Each region has its own addresses for a cell.
        expr: >-
          max by (node_region, peer_cell) (
            playmark_cell_up{role!="standby"}
            * on (instance) group_left (node_region) max by (instance, node_region) (playmark_build_info)
          ) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No node in {{ $labels.node_region }} reaches a ready node of the cell {{ $labels.peer_cell }}. Requests for its profiles fail."
          runbook: docs/operations/cells.md#alerts
      - alert: PlaymarkForwardingFails
        # The rates still contain an outage for five minutes after its end.
        expr: >-
          count by (node_region, peer_cell) (
            (
              sum by (instance, peer_cell) (rate(playmark_forwarded_requests_total{result="failed"}[5m]))
              > 0.01 * sum by (instance, peer_cell) (rate(playmark_forwarded_requests_total[5m]))
            )
            * on (instance) group_left (node_region) max by (instance, node_region) (playmark_build_info)
          )
          unless on (node_region, peer_cell)
          max_over_time(ALERTS{alertname="PlaymarkCellUnreachable", alertstate="firing"}[5m])
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "At {{ $value }} node(s) in {{ $labels.node_region }}, over 1 % of the requests to the cell {{ $labels.peer_cell }} fail."
          runbook: docs/operations/cells.md#alerts
      - alert: PlaymarkCellsFileWrong
        expr: playmark_cells_error == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} rejects requests, because its cells_file is missing or contradicts its cell. `playmark status` shows the reason."
          runbook: docs/operations/cells.md#alerts
      - alert: PlaymarkCellsFilesDiffer
        # All nodes that list a cell, or belong to it, need the same layout. One without the file has none.
        # So it never compares two separate services.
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
          summary: "The nodes of a service have {{ $value }} different lists of cells. `playmark status` names them."
          runbook: docs/operations/cells.md#alerts
      - alert: PlaymarkReshardUnfinished
        # The last pass copies everything. Raise the limit if that takes longer for your cells.
        expr: >-
          count by (node_cluster) (playmark_cell_info{state="filling"})
          and on (node_cluster)
          label_replace(playmark_cell_up{role="successor"}, "node_cluster", "$1", "peer_cell", "(.+)")
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The cell {{ $labels.node_cluster }} serves viewers, but may lack data of the cell that it replaces. Finish `playmark reshard`."
          runbook: docs/operations/cells.md#alerts
      - alert: PlaymarkRetiredCellRemains
        expr: count by (node_cluster) (playmark_cell_info{state="retired"})
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: "The cell {{ $labels.node_cluster }} was retired over a day ago. No erasure reaches its data."
          runbook: docs/operations/cells.md#alerts
