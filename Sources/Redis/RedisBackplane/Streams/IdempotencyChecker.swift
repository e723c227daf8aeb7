import DequeModule
import Hubs
import Primitives
import RESP
import Rooms

/// Makes a publish with an idempotency key take effect once, although Redis cannot check and append in one command.
///
/// Whoever creates the key in Redis has reserved it, appends the message, and then notes its position there. Whoever
/// finds a key without a position searches the stream. If the message does not appear, the reservation is taken over.
extension Backplane {
    /// A node sends its append within this time after it has got a reservation, or asks again.
    private static let reservation = Interval.milliseconds(500)

    /// The time after which the append of whoever has a reservation must be in the stream.
    private var reservationTimeout: Interval {
        .seconds(1) + (settings.waitReplicas > 0 ? settings.waitTimeout : .zero)
    }

    /// Checks the key of the room's first append. The others wait behind it.
    func check(_ append: Append, _ room: StreamRoom) {
        room.isChecking = true
        let key = RESPArgument(names.message(append.key, in: room.name))
        let window = RESPArgument(settings.idempotencyWindow.milliseconds)
        let reservation = KeyRecord(nil, of: append.user).argument
        publish(.check(append), RESPCommand("SET", key, reservation, "NX", "GET", "PX", window))
    }

    /// Handles the answer about an idempotency key. Null means that the key is new and now reserved. A position means
    /// that the message is in the stream already. With any other answer, the key was reserved without a position, so
    /// the stream has to be searched.
    func checked(_ append: Append, _ value: RESPValue) {
        guard let row = roomIndex[append.room], let room = rooms[row] else { return }
        // The reservation holds even if refused appends have returned to the front of the queue meanwhile.
        if value == .null, let index = room.appends.firstIndex(where: append.isSame) {
            room.appends[index].reservedUntil = now + Backplane.reservation
        }
        guard room.isChecking(append) else { return }
        let record = KeyRecord(value)
        if value == .null {
            room.endCheck()
        } else if record.user != .unknown, record.user != append.user {
            // The plain name stays the first choice, because earlier versions have stored their keys under it.
            room.appends[0].key += "~\(append.user.rawValue)".utf8
            room.endCheck()
        } else if let id = record.id {
            finish(room.takeChecked(), .success(.duplicate(room.position(at: id))))
        } else if value.isBusy {
            room.endCheck()
            return postpone(room)
        } else if let error = value.errorText {
            refuse(room.takeChecked(), error)
        } else {
            room.isSearchDue = true
            return searchIfDue(room)
        }
        pump(room)
    }

    /// Waits for this node's own appends, because the one that is looked for may be among them.
    func searchIfDue(_ room: StreamRoom) {
        guard isUp, room.isSearchDue, room.inFlight == 0, let append = room.appends.first else { return }
        room.isSearchDue = false
        let claim = RESPArgument(names.claim(append.key, in: room.name))
        pool(
            .search(append),
            [
                RESPCommand("SET", claim, "-", "NX", "PX", RESPArgument(reservationTimeout.milliseconds)),
                RESPCommand("XREVRANGE", RESPArgument(room.key), "+", "-", "COUNT", "512"),
                RESPCommand("PTTL", RESPArgument(names.message(append.key, in: room.name))),
            ]
        )
    }

    func searched(_ append: Append, _ values: [RESPValue]?) {
        guard let row = roomIndex[append.room], let room = rooms[row], room.isChecking(append) else { return }
        defer { pump(room) }
        guard let values, values.count == 3, let entries = values[1].elements else {
            return finish(room.takeChecked(), .failure(.timeout))
        }
        if let found = entries.lazy.compactMap(StreamEntry.init).first(where: { $0.key == Array(append.key) }) {
            return finish(room.takeChecked(), .success(.duplicate(room.position(at: found.id))))
        }
        // After a failover, all nodes send what has waited at the same moment. Example: a publisher has repeated its
        // message at two nodes. Either the first has reserved the key a moment ago, or both find the reservation of an
        // append that the former master has taken with it, and the first has claimed it.
        let left = values[2].number ?? 0
        let age = Int64(settings.idempotencyWindow.milliseconds) - left
        // With a short window, the key expires before it is old enough.
        let isAbandoned = left <= 0 || age >= Int64(reservationTimeout.milliseconds)
        guard values[0] != .null, isAbandoned else { return room.isSearchDue = true }
        room.appends[0].reservedUntil = now + Backplane.reservation
        room.endCheck()
    }
}

extension StreamRoom {
    fileprivate func isChecking(_ append: Append) -> Bool { isChecking && appends.first?.isSame(as: append) == true }

    func endCheck() { (isChecking, isSearchDue) = (false, false) }

    /// Ends the check, and removes the append that it concerns.
    fileprivate func takeChecked() -> Append {
        endCheck()
        return appends.removeFirst()
    }
}
