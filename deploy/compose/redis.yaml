# Redis mode: three nodes behind HAProxy, on a master, two replicas and three Sentinels
# (docs/deployment/containers.md#compose).
#
#   ./secrets.sh && docker compose -f redis.yaml up --wait
name: vencejo-redis

x-backplane: &backplane
  VENCEJO_CLUSTER_BACKPLANE: redis
  VENCEJO_REDIS_SENTINELS: sentinel1:26379, sentinel2:26379, sentinel3:26379
  VENCEJO_REDIS_SENTINEL_MASTER: mymaster
  VENCEJO_REDIS_WAIT_REPLICAS: 1
  VENCEJO_NODE_RESP_PORT: 0

x-redis: &redis
  image: redis:alpine
  restart: unless-stopped
  user: redis
  # Sentinels remember addresses, and a stopped container's name leaves DNS. So the addresses are fixed.
  extra_hosts: ["redis-master:172.29.79.10"]

# Replicas and Sentinels record a failover in their configuration files, which therefore live in their volumes.
x-replica: &replica
  <<: *redis
  command: >
    sh -c '[ -s redis.conf ] || echo replicaof 172.29.79.10 6379 >redis.conf;
    exec redis-server redis.conf --appendonly yes'

# sentinel.conf is copied only at the first start, so make later changes with SENTINEL SET.
x-sentinel: &sentinel
  <<: *redis
  command: >
    sh -c '[ -s sentinel.conf ] || cat /etc/redis/sentinel.conf >sentinel.conf;
    exec redis-sentinel sentinel.conf'
  depends_on: [redis-master, redis-replica1, redis-replica2]

services:
  redis-master:
    <<: *redis
    command: redis-server --appendonly yes
    ports: ["127.0.0.1:6379:6379"]  # only loopback, because it has no password
    volumes: ["redis-data:/data"]
    networks: {default: {ipv4_address: 172.29.79.10}}
  redis-replica1:
    <<: *replica
    volumes: ["replica1:/data"]
    networks: {default: {ipv4_address: 172.29.79.11}}
  redis-replica2:
    <<: *replica
    volumes: ["replica2:/data"]
    networks: {default: {ipv4_address: 172.29.79.12}}

  sentinel1:
    <<: *sentinel
    volumes: ["sentinel1:/data", "./sentinel.conf:/etc/redis/sentinel.conf:ro"]
    networks: {default: {ipv4_address: 172.29.79.21}}
  sentinel2:
    <<: *sentinel
    volumes: ["sentinel2:/data", "./sentinel.conf:/etc/redis/sentinel.conf:ro"]
    networks: {default: {ipv4_address: 172.29.79.22}}
  sentinel3:
    <<: *sentinel
    volumes: ["sentinel3:/data", "./sentinel.conf:/etc/redis/sentinel.conf:ro"]
    networks: {default: {ipv4_address: 172.29.79.23}}

  instance1:
    extends: {file: common.yaml, service: node}
    environment: {<<: *backplane, VENCEJO_NODE: n1}
    depends_on: &sentinels [sentinel1, sentinel2, sentinel3]
  instance2:
    extends: {file: common.yaml, service: node}
    environment: {<<: *backplane, VENCEJO_NODE: n2}
    depends_on: *sentinels
  instance3:
    extends: {file: common.yaml, service: node}
    environment: {<<: *backplane, VENCEJO_NODE: n3}
    depends_on: *sentinels

  balancer:
    extends: {file: common.yaml, service: balancer}
    depends_on: [instance1, instance2, instance3]

networks:
  default:
    ipam:
      # If this network is taken, change it and the fixed addresses above before the first start.
      config: [{subnet: 172.29.79.0/24, ip_range: 172.29.79.128/25}]

volumes: {redis-data: {}, replica1: {}, replica2: {}, sentinel1: {}, sentinel2: {}, sentinel3: {}}
