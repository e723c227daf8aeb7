# The services that compose.yaml and redis.yaml extend.
services:
  node:
    image: vencejo:0.7.0  # build it first: see ../Containerfile
    restart: unless-stopped
    stop_grace_period: 45s  # longer than drain.budget
    read_only: true
    cap_drop: [ALL]
    security_opt: [no-new-privileges]
    # A node sizes its shards, caches and queues to fit.
    cpus: 1
    mem_limit: 1g
    environment:
      VENCEJO_ADMIN_HOST: 0.0.0.0
      VENCEJO_ADMIN_PASSWORD: ${ADMIN_PASSWORD:?run ./secrets.sh}
      VENCEJO_AUTH_API_KEY: ${API_KEY:?run ./secrets.sh}
      VENCEJO_AUTH_HOOK_KEY: ${HOOK_KEY:?add it to .env, as ./secrets.sh explains}
      VENCEJO_AUTH_DEFAULT_ACCESS: ${DEFAULT_ACCESS:?set it to allow or closed in .env, as ./secrets.sh explains}
      VENCEJO_AUTH_TOKEN_SECRET: ${TOKEN_SECRET:?run ./secrets.sh}
      # The nodes' port 8000 is not published, so clients can only come through the balancer.
      VENCEJO_GATEWAY_TRUSTED_PROXIES: 10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16
      VENCEJO_NAMESPACE_0_PREFIX: ws_broadcast
      VENCEJO_NAMESPACE_0_CLASS: best_effort
      # All other rooms. Number your own namespaces from 2.
      VENCEJO_NAMESPACE_1_PREFIX: ""
      VENCEJO_NAMESPACE_1_STORE_REDIS_PUBLISHES: ${STORE_REDIS_PUBLISHES:?set it in .env, as ./secrets.sh explains}

  balancer:
    image: haproxy:lts-alpine
    restart: unless-stopped
    command: haproxy -f /etc/haproxy/haproxy.cfg -n 5000  # the maximum number of clients
    environment: {PLAIN_PORT: 8000}
    ports: ["127.0.0.1:8000:8000"]
    volumes: ["../haproxy/haproxy.cfg:/etc/haproxy/haproxy.cfg:ro"]
