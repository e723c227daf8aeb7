# Three nodes behind HAProxy, with Prometheus and Grafana (docs/deployment/containers.md).
#
#   ./secrets.sh && docker compose up --wait
name: vencejo

x-cluster: &cluster
  VENCEJO_CLUSTER_SECRET: ${CLUSTER_SECRET:?run ./secrets.sh}
  VENCEJO_RESP_PASSWORD: ${RESP_PASSWORD:?run ./secrets.sh}
  VENCEJO_NODE_0_ID: n1
  VENCEJO_NODE_0_HOST: instance1
  VENCEJO_NODE_1_ID: n2
  VENCEJO_NODE_1_HOST: instance2
  VENCEJO_NODE_2_ID: n3
  VENCEJO_NODE_2_HOST: instance3

services:
  instance1:
    extends: {file: common.yaml, service: node}
    environment: {<<: *cluster, VENCEJO_NODE: n1}
    volumes: ["n1:/var/lib/vencejo"]
    ports: ["127.0.0.1:9000:9000"]
  instance2:
    extends: {file: common.yaml, service: node}
    environment: {<<: *cluster, VENCEJO_NODE: n2}
    volumes: ["n2:/var/lib/vencejo"]
    ports: ["127.0.0.1:6380:6379", "127.0.0.1:9010:9000"]
  instance3:
    extends: {file: common.yaml, service: node}
    environment: {<<: *cluster, VENCEJO_NODE: n3}
    volumes: ["n3:/var/lib/vencejo"]
    ports: ["127.0.0.1:6381:6379", "127.0.0.1:9020:9000"]

  balancer:
    extends: {file: common.yaml, service: balancer}
    environment: {REDIS_BIND: ":6379"}
    ports: ["127.0.0.1:6379:6379"]
    depends_on: [instance1, instance2, instance3]

  prometheus:
    image: prom/prometheus:v3.5.0
    restart: unless-stopped
    command: --config.file=/etc/prometheus/prometheus.yml --storage.tsdb.path=/prometheus
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../prometheus/rules.yml:/etc/prometheus/rules.yml:ro
      - ../prometheus/rules-extra.yml:/etc/prometheus/rules-extra.yml:ro
      - prometheus:/prometheus

  grafana:
    image: grafana/grafana:12.1.0
    restart: unless-stopped
    environment:
      GF_SECURITY_ADMIN_PASSWORD: ${GRAFANA_PASSWORD:?run ./secrets.sh}
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./grafana-datasource.yml:/etc/grafana/provisioning/datasources/vencejo.yml:ro
      - ./grafana-dashboards.yml:/etc/grafana/provisioning/dashboards/vencejo.yml:ro
      - ../grafana:/etc/grafana/dashboards:ro
      - grafana:/var/lib/grafana

volumes: {n1: {}, n2: {}, n3: {}, prometheus: {}, grafana: {}}
