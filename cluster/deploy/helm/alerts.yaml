# Prometheus alerts. Page for `critical` ones, which affect players. `warning` can wait for the next day.
# They work in one Prometheus for all regions, and in one for each region.
#
# One incident raises one kind of critical alert: each leaves out what an alert above it explains, except that a
# node's own fault comes before all. Nothing suppresses a warning, and Alertmanager needs no inhibitions.
#
# `runbook` names a section of Playmark's documentation. The Debian package has that in /usr/share/doc/playmark.
# If you publish it for your team, make each one a `runbook_url` with that address.

groups:
  - name: playmark
    rules:
      # The reasons for which a node cannot serve. They share one alert, which continues if the reason changes.
      - record: playmark:node_fault
        # Its load balancer answers, so the machine and the network work.
        expr: count by (instance) (up{job="playmark"} == 0 and on (instance) probe_http_status_code{job="playmark-probe"} > 0)
        labels: { cause: It does not respond }
      - record: playmark:node_fault
        # A node that starts may take a few minutes to catch up.
        expr: >-
          count by (instance) (
            max_over_time(playmark_ready[4m]) == 0
            and on (instance) max_over_time(playmark_ready[1m] offset 4m)
            and on (instance) up{job="playmark"} == 1
          )
        labels: { cause: It is not ready }
      - record: playmark:node_fault
        # The range bridges the moments in which the store is open before it fails again.
        expr: count by (instance) (max_over_time(playmark_store_failed[45s]) == 1)
        labels: { cause: Its disk fails }
      - record: playmark:node_fault
        expr: count by (instance) (playmark_disk_full == 1)
        labels: { cause: Its disk is full }
      - record: playmark:node_fault
        # The range bridges the short gaps between the stalls of a disk that hangs.
        expr: count by (instance) (max_over_time(playmark_driver_stalled_seconds[45s]) > 0)
        labels: { cause: Its disk is slow or its driver has stalled }
      - record: playmark:node_fault
        # On a busy machine, a majority of peers is missing now and then.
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
        labels: { cause: Its file of cells is wrong }

      # The cluster and the region of each target, also while it does not respond.
      - record: playmark:node_info
        expr: >-
          group by (instance, node_cluster, node_region) (max_over_time(playmark_build_info[1d]))
          and on (instance) up{job="playmark"}
      # The regions in which each node has a fault.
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
        # One alert for each region to which no working node of another region has a link. From outside, a partition
        # and a region that is down look the same. It reads links and not the lag, which begins at 0 after each restart.
        # A node has a lag only for the other regions. A relayed link counts, also if this Prometheus does not see the relay.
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
          summary: 'A partition separates {{ $labels.peer_region }} from{{ range $index, $other := printf "group by (node_region) (playmark_build_info{node_cluster=%q,node_region!=%q})" $labels.node_cluster $labels.peer_region | query | sortByLabel "node_region" }}{{ if $index }} and{{ end }} {{ $other.Labels.node_region }}{{ end }}, or {{ $labels.peer_region }} is down. Viewers may resume at old positions.'
          runbook: docs/operations/runbooks.md#playmarkregiondisconnected
      - alert: PlaymarkNodeUnavailable
        # The alert above covers the silent machines of a disconnected region.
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
          summary: 'Players of {{ $labels.instance }} depend on other nodes.{{ range printf "playmark:node_fault{instance=%q}" $labels.instance | query | sortByLabel "cause" }} {{ .Labels.cause }}.{{ else }} It does not respond.{{ end }}'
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
          summary: "Players cannot connect to {{ $labels.instance }}. {{ if gt $value 0.0 }}The certificate of its load balancer has expired.{{ else }}Its load balancer fails the probe.{{ end }}"
          runbook: docs/operations/runbooks.md#playmarkunreachable
      - alert: PlaymarkRequestsFail
        # The node decides, because only it can tell one bad client from many viewers. The range bridges short gaps.
        expr: >-
          count by (instance) (max_over_time(playmark_requests_failing[1m]) == 1)
          unless on (instance) (max_over_time(playmark:node_fault[2m]) or playmark_ready == 0)
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: 'Players get errors from {{ $labels.instance }}{{ range $index, $failing := printf "max_over_time(playmark_requests_failing{instance=%q}[1m]) == 1" $labels.instance | query | sortByLabel "handler" }} {{ if $index }}and{{ else }}for{{ end }} {{ $failing.Labels.handler }}{{ end }}.{{ range printf "topk(1, sum by (code, reason) (rate(playmark_requests_total{instance=%q,code=~\"[45]..\",code!=\"404\",handler=~\"/v1/.*\"}[2m])))" $labels.instance | query }} Most are {{ .Labels.code }} {{ .Labels.reason }}.{{ end }}'
          runbook: docs/operations/runbooks.md#playmarkrequestsfail

      # The nodes that one of the alerts above covers or soon will, and the regions that have no others.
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
        # For all causes that no node sees, such as DNS or an ingress. Viewers go to bed one by one, so only a sudden
        # drop counts, from a rate that needs at least 20 players. The alert then stays until heartbeats return.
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
          summary: "Players in {{ $labels.node_region }} save no positions: their heartbeats have stopped within minutes."
          runbook: docs/operations/runbooks.md#playmarkheartbeatsstopped

      - alert: PlaymarkMemberMissing
        # A pod that does not start, or was scaled away without leaving, is no target of Prometheus.
        expr: >-
          max by (node_cluster, peer_region, peer) (
            (playmark_peer_up unless on (instance, peer_region) playmark_replication_lag_seconds)
            * on (instance) group_left (node_cluster) max by (instance, node_cluster) (playmark_build_info)
          ) == 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.peer }} is a member of {{ $labels.node_cluster }}, but no other node of {{ $labels.peer_region }} has a link to it."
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
          summary: "Viewers may resume at old positions: {{ $labels.instance }} is {{ $value | humanizeDuration }} behind {{ $labels.peer_region }}."
          runbook: docs/operations/runbooks.md#playmarkreplicationlag
      - alert: PlaymarkWritesSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(playmark_request_duration_seconds_bucket{kind="write",status="2xx"}[5m]))) > 0.2
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Players wait: {{ $labels.instance }} needs {{ $value | humanizeDuration }} or more for 1 % of the writes."
          runbook: docs/operations/runbooks.md#playmarkwritesslow
      - alert: PlaymarkDriverBusy
        expr: rate(playmark_driver_busy_seconds_total[5m]) > 0.7
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The driver of {{ $labels.instance }} is busy {{ $value | humanizePercentage }} of the time. The cluster is near its limit of writes."
          runbook: docs/operations/runbooks.md#playmarkdriverbusy
      - alert: PlaymarkClockUnconfirmed
        expr: playmark_clock_unconfirmed_seconds != 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.instance }} may be off by {{ $value }} s. No majority of its peers can confirm it."
          runbook: docs/operations/runbooks.md#playmarkclockunconfirmed
      - alert: PlaymarkDiskFillsUp
        # The short range ends the alert if the growth has ended, as after the first copy of a new node.
        expr: >-
          predict_linear(playmark_disk_free_bytes[6h], 86400) < 0
          and predict_linear(playmark_disk_free_bytes[30m], 86400) < 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "At its current rate, the disk of {{ $labels.instance }} is full within a day. All nodes of a cluster store the same data, so check the others too."
          runbook: docs/operations/runbooks.md#playmarkdiskfillsup
      - alert: PlaymarkReloadError
        expr: playmark_reload_errors > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses the previous version of an invalid file, and would not start again. `reload_errors` in its status shows the error."
          runbook: docs/operations/runbooks.md#playmarkreloaderror
      - alert: PlaymarkIssuerFetchFails
        # The node tries again every 30 s.
        expr: playmark_issuer_error == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot fetch the keys of the issuer. It rejects access tokens once the issuer uses a new key."
          runbook: docs/operations/runbooks.md#playmarkissuerfetchfails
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
          runbook: docs/operations/runbooks.md#playmarksettingsdiffer
      - alert: PlaymarkReplicaRestarted
        expr: changes(playmark_incarnations_total[1h]) > 0 and playmark_incarnations_total > 1
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has restarted its replica after a store failure, a clock jump or a restored snapshot. `last_failure` in its status shows the reason."
          runbook: docs/operations/runbooks.md#playmarkreplicarestarted
      - alert: PlaymarkDataRepaired
        expr: increase(playmark_anti_entropy_mismatches_total[1h]) > 0 or increase(playmark_corrupt_registers_total[1h]) > 0 or increase(playmark_scrub_errors_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Registers of {{ $labels.instance }} were lost, corrupt or changed. Peers have repaired them. Check disk and memory."
          runbook: docs/operations/runbooks.md#playmarkdatarepaired
      - alert: PlaymarkBackupOverdue
        # Raise the limit if `backup.interval_h` is longer than a day. A clock that is ahead gives a negative age.
        expr: abs(time() - playmark_backup_last_success_timestamp_seconds) > 2 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The last backup of {{ $labels.instance }} is older than two days, or its time is in the future. The log shows why."
          runbook: docs/operations/runbooks.md#playmarkbackupoverdue
      - alert: PlaymarkUploadOverdue
        # It runs every minute. Raise `for` if the upload of one backup takes longer than that.
        expr: time() - playmark_upload_last_success_timestamp_seconds > 300
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The bucket lacks the latest backups and erasures of {{ $labels.instance }}: no upload has succeeded for over an hour."
          runbook: docs/operations/runbooks.md#playmarkuploadoverdue
      - alert: PlaymarkPurgeOverdue
        # A clock that is ahead gives a negative age.
        expr: abs(time() - playmark_purge_last_success_timestamp_seconds) > 8 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The files of {{ $labels.instance }} may have data that was erased over eight days ago. `purge` in its status shows why."
          runbook: docs/operations/runbooks.md#playmarkpurgeoverdue
      - alert: PlaymarkCertificateExpires
        # An expired one raises a critical alert instead.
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
          summary: "The certificate of {{ $labels.instance }} ({{ $labels.listener }}) expires in {{ $value | humanizeDuration }}."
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
          summary: "Alerts may be lost: {{ $labels.service }} on {{ $labels.instance }} is down, or cannot notify."
          runbook: docs/operations/runbooks.md#playmarkmonitoringfails

  # These never fire for a single cluster.
  - name: playmark-cells
    rules:
      - alert: PlaymarkCellUnreachable
        # A cell on standby gets no requests yet, and need not run. Each region has its own addresses for a cell.
        # No alert about a node suppresses this one, because those say that other nodes serve the viewers.
        expr: >-
          max by (node_region, peer_cell) (
            playmark_cell_up{role!="standby"}
            * on (instance) group_left (node_region) max by (instance, node_region) (playmark_build_info)
          ) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Viewers of the cell {{ $labels.peer_cell }} get errors in {{ $labels.node_region }}: no node there reaches a ready node of that cell."
          runbook: docs/operations/runbooks.md#playmarkcellunreachable
      - alert: PlaymarkForwardingFails
        # `for` is longer than the range of the rates, which still contain an outage after its end.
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
          summary: "Viewers of the cell {{ $labels.peer_cell }} get errors: at {{ $value }} node(s) in {{ $labels.node_region }}, over 1 % of their requests fail."
          runbook: docs/operations/runbooks.md#playmarkforwardingfails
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
          summary: "The cell {{ $labels.node_cluster }} serves viewers, but may lack data of the cell that it replaces. Finish `playmark reshard`."
          runbook: docs/operations/runbooks.md#playmarkreshardunfinished
      - alert: PlaymarkRetiredCellRemains
        expr: count by (node_cluster) (playmark_cell_info{state="retired"})
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: "The cell {{ $labels.node_cluster }} was retired over a day ago. No erasure reaches its data."
          runbook: docs/operations/runbooks.md#playmarkretiredcellremains
