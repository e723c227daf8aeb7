import Admin
import Cluster
import Primitives
import RESPServer
import SWIM

extension NodeMetrics {
    /// Summed over all shards.
    package static var redisClients: [Metric<[RESPMetrics]>] {
        [
            .gauge("resp_clients", "Open connections of Redis clients.", sum: \.connections),
            .gauge("resp_subscribers", "Redis clients with a subscription.", sum: \.subscribers),
            .gauge("resp_blocked_clients", "Redis clients blocked on a key.", sum: \.blocked),
            .counter("resp_connections_total", "Connections of Redis clients since start.", sum: \.connectionsTotal),
            .counter(
                "resp_connections_rejected_total",
                "Connections above resp.max_clients.",
                sum: \.rejectedConnections
            ),
            Metric(
                "resp_clients_refused_total",
                .counter,
                "Times that a Redis client was turned away or closed, by reason. The log has examples.",
                by: "reason"
            ) { shards in
                RESPRefusal.allCases.map { reason in ("\(reason)", shards.sum { $0.refusals[reason.rawValue] }) }
            },
            .counter(
                "resp_patterns_refused_total",
                "Pattern subscriptions above resp.max_patterns.",
                sum: \.patternsRefused
            ),
            Metric(
                "resp_commands_total",
                .counter,
                "Redis commands, by what the connection uses them for.",
                by: "use"
            ) { shards in
                RESPMetrics.Use.allCases.map { use in ("\(use)", shards.sum { $0.commandsByUse[use.rawValue] }) }
            },
            Metric("resp_commands_per_second", .gauge, "Redis commands of the last whole second.") {
                $0.sum(\.commandsPerSecond)
            },
            .counter(
                "resp_commands_failed_total",
                "Redis commands answered with an error, except routine ones such as NOSCRIPT.",
                sum: \.failedCommands
            ),
            .counter("resp_commands_slow_total", "Commands on keys that took over 100 ms.", sum: \.slowCommands),
            .counter("resp_flushes_total", "FLUSHALL and FLUSHDB.", sum: \.flushCommands),
            .counter("resp_publishes_total", "PUBLISH and SPUBLISH.", sum: \.publishes),
            .counter("resp_deliveries_total", "Messages written to Redis subscribers.", sum: \.deliveries),
            Metric(
                "resp_clients_cut_total",
                .counter,
                "Redis clients whose connection was closed, by reason.",
                by: "reason"
            ) {
                [
                    // As in Redis, a slow subscriber loses everything that is published after the disconnect.
                    ("slow_subscriber", $0.sum(\.slowSubscribers)), ("slow_reader", $0.sum(\.slowNormal)),
                    ("query_buffer", $0.sum(\.queryBufferOverflows)), ("protocol_error", $0.sum(\.protocolErrors)),
                    ("unknown_outcome", $0.sum(\.unknownOutcomes)), ("drain", $0.sum(\.cut)),
                ]
            },
            .counter("resp_clients_moved_total", "Idle connections closed by a drain or an outage.", sum: \.moved),
            .counter("resp_bytes_in_total", "Bytes read from Redis clients.", sum: \.bytesIn),
            .counter("resp_bytes_out_total", "Bytes written to Redis clients.", sum: \.bytesOut),
        ]
    }

    // MARK: Links

    package struct Mesh {
        var links: [LinkStatistics]
        var failedHandshakes: UInt64

        package init(links: [LinkStatistics], failedHandshakes: UInt64) {
            self.links = links
            self.failedHandshakes = failedHandshakes
        }

        package var queuedBytes: Int { links.sum { $0.queuedBytes + $0.bulkQueuedBytes } }
    }

    package static var links: [Metric<Mesh>] {
        func peers(
            _ name: String,
            _ kind: PrometheusText.Kind,
            _ help: String,
            _ value: @escaping (LinkStatistics) -> UInt64
        ) -> Metric<Mesh> {
            Metric(name, kind, help, by: "peer") { $0.links.map { ($0.name, value($0)) } }
        }
        func lanes(
            _ name: String,
            _ kind: PrometheusText.Kind,
            _ help: String,
            live: @escaping (LinkStatistics) -> UInt64,
            bulk: @escaping (LinkStatistics) -> UInt64
        ) -> Metric<Mesh> {
            Metric(name, kind, help, by: ["peer", "lane"]) {
                $0.links.flatMap { [([$0.name, "live"], live($0)), ([$0.name, "bulk"], bulk($0))] }
            }
        }
        return [
            Metric(
                "mesh_handshakes_failed_total",
                .counter,
                "Mesh handshakes that were rejected by either side, timed out or were malformed."
            ) { $0.failedHandshakes },
            peers(
                "mesh_link_up",
                .gauge,
                "1 while the direct link to the peer is up, unless it loses packets or keeps breaking."
            ) {
                $0.isUp ? 1 : 0
            },
            peers(
                "mesh_link_usable",
                .gauge,
                "1 while the peer can be reached at all, if only by a detour or with losses."
            ) {
                $0.node != nil || $0.isFlapping ? 1 : 0
            },
            Metric("mesh_link_round_trip_seconds", .gauge, "Round trip to the peer, as TCP measures it.", by: "peer") {
                mesh -> [(String, Double)] in
                mesh.links.map { ($0.name, $0.roundTrip.seconds) }
            },
            peers("mesh_link_bytes_in_total", .counter, "Bytes from the peer.", \.bytesIn),
            peers("mesh_link_bytes_out_total", .counter, "Bytes to the peer.", \.bytesOut),
            peers("mesh_link_messages_in_total", .counter, "Messages from the peer.", \.messagesIn),
            peers("mesh_link_messages_out_total", .counter, "Messages to the peer.", \.messagesOut),
            peers("mesh_link_queue_bytes", .gauge, "Bytes queued for the peer.") { UInt64($0.queuedBytes) },
            peers("mesh_link_connects_total", .counter, "Links established with the peer.", \.connects),
            peers("mesh_link_overflows_total", .counter, "Links reset because their queue was full.", \.overflows),
            lanes(
                "mesh_lane_queue_bytes",
                .gauge,
                "Bytes in each send queue (lane) of a link: bulk for snapshots and the like, live for the rest.",
                live: { UInt64($0.queuedBytes) },
                bulk: { UInt64($0.bulkQueuedBytes) }
            ),
            lanes(
                "mesh_lane_bytes_out_total",
                .counter,
                "Bytes to the peer by lane.",
                live: { $0.bytesOut - $0.bulkBytesOut },
                bulk: \.bulkBytesOut
            ),
            lanes(
                "mesh_lane_messages_out_total",
                .counter,
                "Messages to the peer by lane.",
                live: { $0.messagesOut - $0.bulkMessagesOut },
                bulk: \.bulkMessagesOut
            ),
            peers("mesh_bulk_queue_messages", .gauge, "Messages queued in the bulk lane.") {
                UInt64($0.bulkQueuedMessages)
            },
            peers(
                "mesh_bulk_dropped_total",
                .counter,
                "Messages dropped because the bulk lane was full.",
                \.bulkDropped
            ),
        ]
    }

    // MARK: Gossip

    /// The figures of the gossip, copied on its loop.
    package struct GossipFigures: Sendable {
        var statistics: GossipStatistics
        var counters: SWIMCounters
        var healthScore: Int
        var members: [Member]

        package init(_ gossip: Gossip) {
            statistics = gossip.statistics
            counters = gossip.node.counters
            healthScore = gossip.node.healthScore
            members = gossip.members
        }
    }

    package static var gossip: [Metric<GossipFigures>] {
        [
            Metric("gossip_members", .gauge, "Members known to this node, by state.", by: "state") {
                gossip in
                [MemberState.alive, .suspect, .down, .left].map { state in
                    ("\(state)", gossip.members.count { $0.state == state })
                }
            },
            Metric(
                "connection_imbalance_ratio",
                .gauge,
                "How much the live node with the most clients is above the mean. Missing while there are no clients."
            ) { gossip -> Double? in
                let counts = gossip.members.filter { $0.state == .alive }.map { Double($0.metadata.connections) }
                guard let most = counts.max(), most > 0 else { return nil }
                return most * Double(counts.count) / counts.reduce(0, +) - 1
            },
            Metric(
                "gossip_health_score",
                .gauge,
                "Local health, from 0 (healthy) to 7. A higher score lengthens probe timeouts."
            ) {
                $0.healthScore
            },
            Metric("gossip_bytes_in_total", .counter, "Payload bytes of UDP and TCP that arrived.", by: "over") {
                [("datagram", $0.statistics.datagramBytesIn), ("stream", $0.statistics.streamBytesIn)]
            },
            Metric("gossip_bytes_out_total", .counter, "Payload bytes of UDP and TCP that were sent.", by: "over") {
                [("datagram", $0.statistics.datagramBytesOut), ("stream", $0.statistics.streamBytesOut)]
            },
            Metric("gossip_messages_in_total", .counter, "Datagrams and frames of streams that arrived.", by: "over") {
                [("datagram", $0.statistics.datagramsIn), ("stream", $0.statistics.framesIn)]
            },
            Metric("gossip_messages_out_total", .counter, "Datagrams and frames of streams that were sent.", by: "over")
            {
                [("datagram", $0.statistics.datagramsOut), ("stream", $0.statistics.framesOut)]
            },
            Metric(
                "gossip_refused_total",
                .counter,
                "Packets and frames discarded unread, by reason; see docs/operations/membership.md#gossip.",
                by: "reason"
            ) { gossip in GossipRefusal.allCases.map { ($0.rawValue, gossip.statistics[$0]) } },
            Metric("gossip_lost_total", .counter, "Gossip that could not be sent or completed.", by: "reason") {
                [
                    ("datagram_unsent", $0.statistics.datagramsUnsent), ("stream_failed", $0.statistics.streamsFailed),
                    ("stream_dropped", $0.statistics.streamsDropped), ("undecodable", $0.counters.decodeErrors),
                    ("version", $0.counters.unknownVersions), ("bounds", $0.counters.droppedForBounds),
                ]
            },
            Metric("gossip_probes_total", .counter, "Probes of other members, by outcome.", by: "kind") {
                [
                    ("sent", $0.counters.probes), ("failed", $0.counters.failedProbes),
                    ("indirect", $0.counters.indirectProbes), ("stream", $0.counters.streamProbes),
                    ("stream_answered", $0.counters.streamAcks),
                ]
            },
            Metric("gossip_events_total", .counter, "Gossip events observed by this node.", by: "kind") {
                [
                    ("suspected", $0.counters.suspicions), ("down", $0.counters.downs),
                    ("refuted", $0.counters.refutations), ("paused", $0.counters.pauses),
                    ("conflict", $0.counters.conflicts), ("push_pull", $0.counters.pushPulls),
                ]
            },
        ]
    }
}
