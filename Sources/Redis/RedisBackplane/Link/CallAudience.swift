import Primitives
import RESP

/// Determines which of the processes that listen on the nodes' channels belong to this deployment.
///
/// A node's call channel names its deployment. Version 0.3.0 has only the probe channel, which nodes of the same name
/// share across deployments. Such a node is recognized by its registration in this deployment's database: unlike later
/// versions, it keeps writing the current time there.
package struct CallAudience: Sendable {
    package struct Target: Sendable {
        package let node: String
        package let channel: [UInt8]
        /// Nodes that are configured by environment variables may all have the same name.
        package let processes: Int
        /// The channel is a probe channel: the processes run version 0.3.0, or an ACL denies the call channels.
        package let isLegacy: Bool
    }

    /// How old a registration may look, in milliseconds. This allows for clock skew.
    private static let registrationAge: Int64 = 60_000

    private let names: RedisNames
    private let rows: [(channel: [UInt8], node: String, deployment: String?)]

    package static func listing(_ names: RedisNames) -> RESPCommand {
        RESPCommand("PUBSUB", "CHANNELS", RESPArgument(names.nodePattern))
    }

    /// Takes the reply to `listing`. Returns nil if it is an error.
    package init?(_ names: RedisNames, listing: RESPValue?) {
        guard let channels = listing?.elements?.compactMap(\.bytes) else { return nil }
        self.names = names
        rows = channels.compactMap { channel in names.listener(on: channel).map { (channel, $0.node, $0.deployment) } }
    }

    var deployments: Set<String> { Set(rows.compactMap(\.deployment)) }

    /// The commands whose replies `targets` needs.
    package var queries: [RESPCommand] {
        rows.map { RESPCommand("PUBSUB", "NUMSUB", RESPArgument($0.channel)) }
            + rows.map { RESPCommand("MGET", RESPArgument(names.node($0.node))) }
    }

    /// - Parameter deployment: nil for a node that may not use call channels. It addresses every probe channel.
    package func targets(in deployment: String?, replies: [RESPValue], at now: Timestamp) -> [Target] {
        precondition(replies.count == 2 * rows.count, "one reply for each query")
        let counts = replies.prefix(rows.count).map { Int(max(0, min($0.elements?.last?.number ?? 0, 1000))) }
        var upgraded: [String: Int] = [:]
        for (row, count) in zip(rows, counts) where deployment != nil && row.deployment != nil {
            upgraded[row.node, default: 0] += count
        }
        return rows.enumerated().compactMap { index, row in
            let isLegacy = row.deployment == nil
            let isOurs =
                row.deployment == deployment || (isLegacy && Self.isRecent(replies[rows.count + index], at: now))
            let processes = counts[index] - (isLegacy ? upgraded[row.node] ?? 0 : 0)
            guard isOurs, processes > 0 else { return nil }
            return Target(node: row.node, channel: row.channel, processes: processes, isLegacy: isLegacy)
        }
    }

    /// A registration that cannot be read counts as recent, so that no node of this deployment is left out.
    private static func isRecent(_ registration: RESPValue, at now: Timestamp) -> Bool {
        guard let value = registration.elements?.first else { return true }
        return (value.number ?? 0) > Int64(clamping: now) - registrationAge
    }
}
