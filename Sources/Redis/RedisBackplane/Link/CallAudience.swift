import RESP

/// Determines which of the processes that listen on the nodes' call channels belong to this deployment. A call channel
/// names its node and its deployment.
package struct CallAudience: Sendable {
    package struct Target: Sendable {
        package let node: String
        package let channel: [UInt8]
        /// Nodes that are configured by environment variables may all have the same name.
        package let processes: Int
    }

    private let rows: [(channel: [UInt8], node: String, deployment: String)]

    package static func listing(_ names: RedisNames) -> RESPCommand {
        RESPCommand("PUBSUB", "CHANNELS", RESPArgument(names.nodePattern))
    }

    /// Takes the reply to `listing`. Returns nil if it is an error.
    package init?(_ names: RedisNames, listing: RESPValue?) {
        guard let channels = listing?.elements?.compactMap(\.bytes) else { return nil }
        rows = channels.compactMap { channel in
            guard let listener = names.listener(on: channel), let deployment = listener.deployment else { return nil }
            return (channel, listener.node, deployment)
        }
    }

    var deployments: Set<String> { Set(rows.map(\.deployment)) }

    /// The commands whose replies `targets` needs.
    package var queries: [RESPCommand] { rows.map { RESPCommand("PUBSUB", "NUMSUB", RESPArgument($0.channel)) } }

    package func targets(in deployment: String, replies: [RESPValue]) -> [Target] {
        precondition(replies.count == rows.count, "one reply for each query")
        return zip(rows, replies).compactMap { row, reply in
            let processes = Int(min(reply.elements?.last?.number ?? 0, 1000))
            guard row.deployment == deployment, processes > 0 else { return nil }
            return Target(node: row.node, channel: row.channel, processes: processes)
        }
    }
}
