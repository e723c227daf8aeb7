# envoy -c envoy.yaml (docs/deployment/load-balancers.md).
#
# For affinity, change LEAST_REQUEST to RING_HASH, and uncomment the line marked "cookie" or "ip".
# Behind a TCP load balancer that hides clients' addresses, add the proxy_protocol listener filter.
# No test covers this file, so check it with envoy --mode validate.
static_resources:
  listeners:
    - name: clients
      address: {socket_address: {address: 0.0.0.0, port_value: 443}}
      per_connection_buffer_limit_bytes: 32768
      filter_chains:
        - transport_socket:
            name: envoy.transport_sockets.tls
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.DownstreamTlsContext
              common_tls_context:
                alpn_protocols: [h2, http/1.1]
                tls_certificates:
                  - certificate_chain: {filename: /etc/ssl/vencejo/fullchain.pem}
                    private_key: {filename: /etc/ssl/vencejo/privkey.pem}
          filters:
            - name: envoy.filters.network.http_connection_manager
              typed_config:
                "@type":
                  type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: vencejo
                use_remote_address: true
                upgrade_configs: [{upgrade_type: websocket}]
                request_headers_timeout: 10s
                stream_idle_timeout: 35s  # nodes ping at least every 30 s, so this ends the streams of a frozen one
                http_filters:
                  - name: envoy.filters.http.router
                    typed_config: {"@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router}
                route_config:
                  # Nodes believe these headers, so none may come from the client.
                  request_headers_to_remove: [x-forwarded-host, x-forwarded-user]
                  request_headers_to_add:
                    - header: {key: x-forwarded-for, value: "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%"}
                      append_action: OVERWRITE_IF_EXISTS_OR_ADD
                  virtual_hosts:
                    - name: vencejo
                      domains: ["*"]
                      routes:
                        - match: {prefix: /}
                          route:
                            cluster: nodes
                            timeout: 0s  # streams have no end
                            #cookie hash_policy: [{cookie: {name: vencejo_affinity, path: /, ttl: 0s}}]
                            #ip hash_policy: [{connection_properties: {source_ip: true}}]
                            # A POST may have taken effect, unless it only opens a connection.
                            retry_policy:
                              retry_on: connect-failure,retriable-status-codes
                              retriable_status_codes: [503]
                              retriable_request_headers:
                                - {name: ":method", string_match: {exact: GET}}
                                - {name: ":path", string_match: {prefix: /connection/}}
                              num_retries: 2
                              host_selection_retry_max_attempts: 5
                              retry_host_predicate:
                                - name: envoy.retry_host_predicates.previous_hosts
                                  typed_config:
                                    "@type": "type.googleapis.com/\
                                      envoy.extensions.retry.host.previous_hosts.v3.PreviousHostsPredicate"
  clusters:
    - name: nodes
      type: STRICT_DNS
      dns_lookup_family: V4_PREFERRED
      lb_policy: LEAST_REQUEST
      connect_timeout: 2s
      per_connection_buffer_limit_bytes: 32768
      # Only while no node is ready do all get clients: whichever one accepts them is better than none.
      common_lb_config: {healthy_panic_threshold: {value: 1}}
      # The defaults would stop at 1,024 clients.
      circuit_breakers:
        thresholds: [{max_connections: 150000, max_requests: 150000, max_pending_requests: 10000, max_retries: 10000}]
      # A node that is not ready gets no new clients. If it drains, it closes its connections at its own pace.
      health_checks:
        - http_health_check: {method: OPTIONS, path: "/?ready", expected_statuses: [{start: 204, end: 205}]}
          interval: 1s
          no_traffic_interval: 1s
          timeout: 2s
          unhealthy_threshold: 2
          healthy_threshold: 2
      load_assignment:
        cluster_name: nodes
        endpoints:
          - lb_endpoints:
              - endpoint:
                  address: {socket_address: {address: instance1, port_value: 8000}}
              - endpoint:
                  address: {socket_address: {address: instance2, port_value: 8000}}
              - endpoint:
                  address: {socket_address: {address: instance3, port_value: 8000}}
