import Admin
import Broker
import ClusterConfiguration
import PeerProtocol
import Primitives
import Rooms

/// Formats load figures for the status, the metrics and the events.
package enum LoadReport {
    package static func load(_ brokers: [BrokerStatus], _ configuration: ClusterConfiguration) -> StatusReport.Load {
        let loads = brokers.flatMap(\.partitions).compactMap(\.load).filter { $0.weight > 0 }
        let total = loads.reduce(0) { $0 + $1.weight }
        let hot = brokers.flatMap(\.hot)
        let busiest = brokers.flatMap(\.busiest)
        return StatusReport.Load(
            partitions: loads.sorted { ($1.weight, $0.partition) < ($0.weight, $1.partition) }.map { load in
                let isKeys = Int(load.partition.rawValue) >= configuration.cluster.partitions
                let names = busiest.filter { $0.partition == load.partition }.map {
                    StatusReport.Load.Name(name: $0.shownName, rate: $0.rate)
                }
                return StatusReport.Load.Partition(
                    id: Int(load.partition.rawValue),
                    isKeys: isKeys,
                    operations: load.operations,
                    bytes: load.bytes,
                    share: load.weight / total,
                    hot: hot.contains(load.partition),
                    rooms: isKeys ? [] : names,
                    keys: isKeys ? names : []
                )
            },
            imbalance: brokers.compactMap(\.imbalance).first
        )
    }

    static func percent(_ part: Double) -> String { "\(Int((part * 100).rounded())) %" }

    /// For example `3600.0 s ahead of`.
    static func skew(_ milliseconds: Int64) -> String {
        "\(Double(milliseconds.magnitude) / 1000) s \(milliseconds < 0 ? "behind" : "ahead of")"
    }
}

extension NameLoad {
    /// The name with control characters replaced. Clients choose the names, and a terminal would obey such characters.
    var shownName: String {
        var text = ""
        for scalar in String(decoding: name, as: UTF8.self).unicodeScalars {
            text.unicodeScalars.append(scalar.properties.generalCategory == .control ? "\u{fffd}" : scalar)
        }
        return text
    }
}
