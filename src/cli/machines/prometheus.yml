# Written by `playmark generate machines`.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files:
  - alerts.yaml
scrape_configs:
  - job_name: playmark
    authorization: { credentials_file: playmark.key }
    static_configs: [{ targets: {targets} }]
# Debian's package prometheus-alertmanager listens here.
alerting:
  alertmanagers:
    - static_configs: [{ targets: ["127.0.0.1:9093"] }]
