# ../prometheus/prometheus.yml explains these settings.
global:
  scrape_interval: 10s
  evaluation_interval: 10s

rule_files: [rules.yml]  # For all alerts: [rules.yml, rules-extra.yml]

scrape_configs:
  - job_name: vencejo
    static_configs:
      - targets: ["instance1:9000", "instance2:9000", "instance3:9000"]
