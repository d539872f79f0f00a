# Written by `playmark generate machines`.
#
# All machines label targets identically, so Alertmanager deduplicates their alerts.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files:
  - alerts.yaml
alerting:
  alertmanagers:
    - static_configs: {alertmanagers}
scrape_configs:
  - job_name: playmark
    authorization: { credentials_file: playmark.key }
    static_configs: {nodes}
  # The local blackbox exporter connects to each load balancer as a player would.
  - job_name: playmark-probe
    metrics_path: /probe
    params: { module: [playmark] }
    static_configs: {load_balancers}
    relabel_configs:
      - { source_labels: [__address__], target_label: __param_target, replacement: "https://$1/healthz" }
      - { target_label: __address__, replacement: "{prober}" }
  - job_name: playmark-monitoring
    static_configs: {services}
    metric_relabel_configs:
      - { source_labels: [__name__], regex: alertmanager_notifications_failed_total, action: keep }
