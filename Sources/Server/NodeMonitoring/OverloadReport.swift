import Admin
import Broker
import Rooms

/// Load shedding as operators see it: in the metrics, and in `vencejo status`.
package enum OverloadReport {
    static var metrics: [Metric<[BrokerStatus]>] {
        [
            .counter(
                "publishes_shed_total",
                "Low-priority publishes rejected because of overload.",
                sum: \.overload.rejected
            ),
            Metric("overload_limited", .gauge, "1 while overload limits this priority's publishes.", by: "priority") {
                shards in
                RoomPriority.allCases.dropFirst().map { ("\($0)", limited(shards).contains($0) ? 1 : UInt64(0)) }
            },
            Metric(
                "overload_bottleneck",
                .gauge,
                "1 while work keeps piling up in this stage: cpu, log or link.",
                by: "stage"
            ) {
                shards in
                Bottleneck.allCases.map { ($0.rawValue, bottlenecks(shards).contains($0) ? 1 : UInt64(0)) }
            },
        ]
    }

    package static func warnings(of node: String, _ shards: [BrokerStatus]) -> [String] {
        let priorities = limited(shards).map { "\($0)" }
        let stages = bottlenecks(shards).map(\.rawValue)
        guard !priorities.isEmpty else { return [] }
        let cause = stages.isEmpty ? "none on this node" : stages.joined(separator: ", ")
        return [
            "\(node) is shedding load: it limits publishes of \(priorities.joined(separator: " and ")) priority "
                + "(bottleneck: \(cause)). Find the source with vencejo rooms --sort rate"
        ]
    }

    private static func limited(_ shards: [BrokerStatus]) -> [RoomPriority] {
        RoomPriority.allCases.filter(shards.flatMap(\.overload.limited).contains)
    }

    private static func bottlenecks(_ shards: [BrokerStatus]) -> [Bottleneck] {
        Bottleneck.allCases.filter(shards.flatMap(\.overload.bottlenecks).contains)
    }
}
