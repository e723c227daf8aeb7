import PeerProtocol
import Primitives

/// Passes what concerns presence to a partition's `PresenceOwner` or `PresenceRelay`.
extension Broker {
    func receive(_ message: PresenceMessage, about partition: PartitionID, from node: NodeID) {
        switch message {
        case .toOwner(let message):
            // A node that has just started may not know all members of the cluster yet. The relay asks again.
            guard control.featureLevel >= FeatureLevel.presence else { return }
            roomOwner(partition)?.neededPresence.receive(message, from: node)
        case .toRelay(let message):
            guard let relay = context.relays[rooms: partition], relay.owner == node else { return }
            relay.neededPresence.receive(message)
        }
    }

    /// The number of members in the rooms that this shard owns.
    package var presenceMembers: Int {
        context.replicas.all.reduce(0) { $0 + ($1.roomOwner?.presence?.memberCount ?? 0) }
    }
}
