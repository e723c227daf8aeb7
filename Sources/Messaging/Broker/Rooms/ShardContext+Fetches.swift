import PeerProtocol
import Primitives
import Rooms

/// A `PeerMessage` keeps these large values on the heap. Between a relay and an owner on one shard, they need none.
extension ShardContext {
    func send(_ request: FetchRequest, to node: NodeID) {
        guard node == settings.node, let owner = replicas.roomOwner(serving: request.partition) else {
            return send(.fetch(request), to: node)
        }
        owner.receive(request, from: node)
    }

    func send(_ reply: FetchReply, to node: NodeID) {
        guard node == settings.node else { return send(.fetched(reply), to: node) }
        relays[rooms: reply.partition]?.receive(reply, from: node)
    }
}
