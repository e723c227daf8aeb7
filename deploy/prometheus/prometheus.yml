# Scrapes the three nodes of `vencejo cluster`. For your own nodes, see docs/operations/monitoring.md#prometheus-and-grafana.
global:
  # The rules have one-minute windows, so keep this at 20s or less.
  scrape_interval: 10s
  evaluation_interval: 10s
  external_labels:
    # Where the docs folder is, with a trailing slash. Alerts link to their runbooks below it.
    vencejo_docs: file:///usr/share/doc/vencejo/

# The alerts that need a person. Add rules-extra.yml for all the other conditions that nodes report.
rule_files: [rules.yml]

scrape_configs:
  # The rules select this job name.
  - job_name: vencejo
    # With admin.read_password and admin.tls:
    # authorization: {credentials_file: /etc/prometheus/vencejo-read-password}
    # scheme: https
    # tls_config: {ca_file: /etc/prometheus/vencejo-ca.pem}
    static_configs:
      - targets: ["127.0.0.1:9000", "127.0.0.1:9010", "127.0.0.1:9020"]

  # For Redis mode: redis_exporter, on its default port, watches your own Redis server. The backplane dashboard shows
  # its clients and channels. In cluster mode, remove this job: the nodes report the same figures themselves.
  - job_name: redis
    static_configs:
      - targets: ["127.0.0.1:9121"]
