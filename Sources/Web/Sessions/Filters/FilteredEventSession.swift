import ClientProtocol
import Hubs
import Primitives
import Rooms

/// A session of `/sse` with a filter, in its URL or from the server. With each ping and at the end, its event id moves
/// past the messages that were filtered out, so that a reconnect neither reads them again nor depends on their
/// retention.
final class FilteredEventSession: EventSession {
    /// Set before the session begins.
    var filter: SubscriptionFilter?

    override func narrow(_ start: Hubs.SubscribeResult) -> Bool {
        guard let filter else { return true }
        return edge.dispatcher.audiences.add(id, filter, start)
    }

    override func sendPing() {
        announcePositions()
        super.sendPing()
    }

    override func willClose(_ disconnect: Disconnect) -> Disconnect {
        announcePositions()
        return super.willClose(disconnect)
    }

    private func announcePositions() {
        for membership in memberships {
            let room = membership.room
            guard let skipped = edge.dispatcher.audiences[room]?.skipped(by: id.slot),
                let index = stamp.positions.index(of: room), let known = stamp.positions[index]
            else { continue }
            let offset = skipped.run.advance(known.offset)
            guard offset > known.offset else { continue }
            stamp.set(index, room: room, position: Position(epoch: known.epoch, offset: offset))
            send { EventEncoder.appendPosition(room: membership.name.bytes, offset: offset, to: &$0) }
        }
    }
}
