import Primitives
import Rooms

/// Rooms whose delivery class changes while clients are subscribed to them.
///
/// The clients are told to subscribe again, because a subscription to a stored room has a position, and others have
/// none. None of them misses a message that was acknowledged as guaranteed, although nodes learn of the new class one
/// after the other:
///
/// - The room becomes stored. Other nodes may have stored messages before, and this node has passed them on and knows
///   the last one. The new subscriptions continue after it.
/// - The room is no longer stored. It stays as it is until every publish that was accepted before is decided, and until
///   sessions that are behind have caught up. Messages that are not stored are delivered in the meantime, too.
extension Hub {
    /// A room whose class does not fit its namespace any more.
    struct ClassChange {
        var room: HubRoomID
        var due: Instant
        /// Then the change waits for nobody any more.
        var end: Instant
    }

    /// A subscription that the server has ended, and that its client is about to renew.
    struct Renewal: Hashable {
        var session: SessionID
        var room: RoomName
    }

    /// How long sessions that are behind may delay a change, and how long clients have to subscribe again.
    private static let timeout = Interval.seconds(60)

    /// The cluster has agreed on other namespaces.
    package func follow(_ namespaces: NamespaceTable) {
        guard namespaces != settings.namespaces else { return }
        settings.namespaces = namespaces
        classChanges.removeAll()
        nextClassChange = now
        for room in table.roomSlots where table[room].subscribers > 0 {
            let policy = policy(for: table[room].name)
            if policy.deliveryClass.isLogged == table[room].isStored {
                table[room].policy = policy
            } else {
                let due = table[room].isStored ? now + settings.requestTimeout : now
                classChanges.append(ClassChange(room: room, due: due, end: due + Hub.timeout))
            }
        }
    }

    /// Called at the beginning of a turn, when all messages of the last one have been handed over.
    func changeClasses() {
        guard now >= nextClassChange else { return }
        nextClassChange = now + .milliseconds(100)
        let due = classChanges.filter { $0.due <= now }
        classChanges.removeAll { $0.due <= now }
        for change in due {
            let room = table[change.room]
            let policy = policy(for: room.name)
            // The room's number may belong to another one by now.
            guard room.subscribers > 0, room.isStored != policy.deliveryClass.isLogged else { continue }
            if room.isStored {
                if now < change.end, room.behind.contains(where: { isBehind($0, change.room) }) {
                    classChanges.append(change)
                    continue
                }
            } else if room.epoch != 0 {
                let position = Position(epoch: room.epoch, offset: room.next - 1)
                for slot in room.live {
                    renewals[Renewal(session: table.session(slot), room: room.name)] = position
                }
                renewalsEnd = now + Hub.timeout
            }
            table[change.room].policy = policy
            reset(room.name)
        }
    }

    private func isBehind(_ slot: UInt32, _ room: HubRoomID) -> Bool {
        table.row(slot, room).map { table[slot, $0].next < table[room].next } ?? false
    }

    /// Returns the options for a subscription that may renew a former one.
    func renewing(_ session: SessionID, _ room: RoomName, _ options: SubscribeOptions) -> SubscribeOptions {
        guard !renewals.isEmpty,
            let last = renewals.removeValue(forKey: Renewal(session: session, room: room.compacted()))
        else { return options }
        var options = options
        options.renewed = last
        return options
    }
}
