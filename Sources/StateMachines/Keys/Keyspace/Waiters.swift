import DequeModule
import Primitives

/// Connections that wait for a key. Each waiter has a command that runs again when one of its keys changes, as in Redis
/// 7.2.
struct Waiters: Sendable {
    struct Waiter: Sendable {
        var call: StoredCall
        var version: UInt8
        var keys: [Keyspace.DatabaseKey]
        /// The type that the command waits for, as `TYPE` names it; nil: any type.
        var type: String?
        /// Milliseconds since 1970; 0: for ever.
        var deadline: Int64
        /// The reply after a timeout.
        var onTimeout: Timeout
        /// The order of arrival: first come, first served.
        var arrival: UInt64
        /// True if the waiter also wakes when a key is removed or gets another type (XREADGROUP).
        var wakesOnRemoval: Bool
        /// True while the waiter's node is away. It keeps its position, but is skipped. Since feature level 6.
        var isSuspended = false
    }

    enum Timeout: Sendable {
        case null
        case nullArray
        /// No reply: the command runs again. Since feature level 4.
        case retry
    }

    /// A waiter's position in a queue, which is ordered by arrival or by deadline.
    private struct Place: Sendable {
        var deadline: Int64 = 0
        var arrival: UInt64
        var id: WaiterID

        static func < (a: Place, b: Place) -> Bool {
            a.deadline != b.deadline ? a.deadline < b.deadline : a.arrival < b.arrival
        }
    }

    /// The waiters at a key, in order of arrival.
    private struct Line: Sendable {
        var places: Deque<Place> = []
        /// How many of them wake when the key is removed.
        var wakingOnRemoval = 0

        mutating func remove(arrival: UInt64) {
            places.remove(at: Waiters.firstIndex(places) { $0.arrival >= arrival })
        }
    }

    private(set) var waiters: [WaiterID: Waiter] = [:]
    private var lines: [Keyspace.DatabaseKey: Line] = [:]
    /// A bit for the length of each key that has had a line since there were none, modulo 64.
    private var lengths: UInt64 = 0
    private var deadlines: Deque<Place> = []
    private var arrivals: UInt64 = 0
    /// Keys that may serve a waiter, in the order in which they changed. Each key is listed once.
    private var changed: [Keyspace.DatabaseKey] = []
    private var isChanged: Set<Keyspace.DatabaseKey> = []

    init() {}

    var isEmpty: Bool { waiters.isEmpty }
    var count: Int { waiters.count }

    /// False if nobody waits at a key of this length, which spares most keys the lookup.
    func mayWait(atKeyOfLength length: Int) -> Bool { lengths & 1 &<< UInt64(truncatingIfNeeded: length) != 0 }

    /// Notes that a waiter at the key may be able to proceed.
    mutating func noteChange(_ key: Keyspace.DatabaseKey) {
        if lines[key] != nil, isChanged.insert(key).inserted { changed.append(key) }
    }

    mutating func takeChanged() -> [Keyspace.DatabaseKey] {
        defer {
            changed = []
            isChanged = []
        }
        return changed
    }

    var hasChanged: Bool { !changed.isEmpty }

    /// Returns the next waiter at the key that arrived after the given one.
    func next(at key: Keyspace.DatabaseKey, after arrival: UInt64) -> WaiterID? {
        guard let places = lines[key]?.places, let last = places.last, last.arrival > arrival else { return nil }
        return places[Waiters.firstIndex(places) { $0.arrival > arrival }].id
    }

    func wakesOnRemoval(_ key: Keyspace.DatabaseKey) -> Bool { (lines[key]?.wakingOnRemoval ?? 0) > 0 }

    /// Adds a waiter. If its command has run again and still has to wait, the waiter keeps its position and its
    /// deadline.
    mutating func add(_ id: WaiterID, _ waiter: Waiter) {
        if waiters[id] != nil { return }
        var waiter = waiter
        arrivals += 1
        waiter.arrival = arrivals
        var seen: Set<Keyspace.DatabaseKey> = []
        waiter.keys = waiter.keys.filter { seen.insert($0).inserted }
        for key in waiter.keys {
            lines[key, default: Line()].places.append(Place(arrival: waiter.arrival, id: id))
            lengths |= 1 &<< UInt64(key.key.count)
            if waiter.wakesOnRemoval { lines[key]?.wakingOnRemoval += 1 }
        }
        if waiter.deadline != 0 {
            let place = Place(deadline: waiter.deadline, arrival: waiter.arrival, id: id)
            deadlines.insert(place, at: Waiters.firstIndex(deadlines) { place < $0 })
        }
        waiters[id] = waiter
    }

    @discardableResult
    mutating func remove(_ id: WaiterID) -> Waiter? {
        guard let waiter = waiters.removeValue(forKey: id) else { return nil }
        for key in waiter.keys {
            lines[key]?.remove(arrival: waiter.arrival)
            if waiter.wakesOnRemoval { lines[key]?.wakingOnRemoval -= 1 }
            if lines[key]?.places.isEmpty == true { lines[key] = nil }
        }
        if lines.isEmpty { lengths = 0 }
        if waiter.deadline != 0 {
            let place = Place(deadline: waiter.deadline, arrival: waiter.arrival, id: id)
            deadlines.remove(at: Waiters.firstIndex(deadlines) { !($0 < place) })
        }
        return waiter
    }

    /// Returns a waiter that has timed out, the earliest deadline first, then by arrival.
    func firstDue(_ now: Int64) -> WaiterID? { deadlines.first.flatMap { $0.deadline <= now ? $0.id : nil } }

    func of(relay: UInt64) -> [WaiterID] { waiters.keys.filter { $0.relay == relay }.sorted() }

    mutating func setSuspended(_ isSuspended: Bool, relay: UInt64) {
        for id in of(relay: relay) {
            waiters[id]?.isSuspended = isSuspended
            if !isSuspended { for key in waiters[id]?.keys ?? [] { noteChange(key) } }
        }
    }

    var nextDeadline: Int64? { deadlines.first?.deadline }

    /// Returns the first index in a sorted queue for which `condition` is true.
    private static func firstIndex(_ places: Deque<Place>, where condition: (Place) -> Bool) -> Int {
        var low = 0
        var high = places.count
        while low < high {
            let middle = (low + high) / 2
            if condition(places[middle]) { high = middle } else { low = middle + 1 }
        }
        return low
    }
}

extension Waiters {
    /// Writes the waiters in order of arrival, from which all other orders follow.
    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(arrivals)
        writer.writeVarint(UInt64(waiters.count))
        for (id, waiter) in waiters.sorted(by: { $0.value.arrival < $1.value.arrival }) {
            writer.write(id.relay)
            writer.write(id.session)
            writer.writeVarint(waiter.arrival)
            writer.writeVarint(UInt64(waiter.call.database))
            writer.writeVarint(UInt64(waiter.call.arguments.count))
            for argument in waiter.call.arguments { writer.writeBytes(argument) }
            writer.write(waiter.version)
            writer.writeVarint(UInt64(waiter.keys.count))
            for key in waiter.keys { Waiters.encode(key, into: &writer) }
            writer.writeString(waiter.type ?? "")
            writer.writeVarint(UInt64(bitPattern: waiter.deadline))
            let timeout: UInt8 = waiter.onTimeout == .retry ? 4 : waiter.onTimeout == .nullArray ? 1 : 0
            writer.write(timeout | (waiter.wakesOnRemoval ? 2 : 0) | (waiter.isSuspended ? 8 : 0))
        }
        writer.writeVarint(UInt64(changed.count))
        for key in changed { Waiters.encode(key, into: &writer) }
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        let total = try reader.readVarint()
        for _ in 0..<(try reader.readCount(limit: Keyspace.waitersMax, "waiters")) {
            let id = WaiterID(relay: try reader.read(UInt64.self), session: try reader.read(UInt64.self))
            let arrival = try reader.readVarint()
            guard arrival > arrivals, arrival <= total, waiters[id] == nil else { throw .malformed("waiters") }
            let database = try Waiters.database(from: &reader)
            var arguments: [[UInt8]] = []
            for _ in 0..<(try reader.readCount(limit: reader.remaining, "waiters")) {
                arguments.append(try reader.readBytes(limit: reader.remaining, "waiters"))
            }
            guard !arguments.isEmpty else { throw .malformed("waiters") }
            let version = try reader.readByte()
            var keys: [Keyspace.DatabaseKey] = []
            for _ in 0..<(try reader.readCount(limit: reader.remaining, "waiters")) {
                keys.append(try Waiters.key(from: &reader))
            }
            let type = try reader.readString(limit: 16, "waiters")
            let deadline = Int64(bitPattern: try reader.readVarint())
            let flags = try reader.readByte()
            // `add` assigns the next number.
            arrivals = arrival - 1
            add(
                id,
                Waiter(
                    call: StoredCall(arguments, database: database, waiter: id),
                    version: version,
                    keys: keys,
                    type: type.isEmpty ? nil : type,
                    deadline: deadline,
                    onTimeout: flags & 4 != 0 ? .retry : flags & 1 != 0 ? .nullArray : .null,
                    arrival: arrival,
                    wakesOnRemoval: flags & 2 != 0,
                    isSuspended: flags & 8 != 0
                )
            )
        }
        arrivals = total
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "waiters")) {
            noteChange(try Waiters.key(from: &reader))
        }
    }

    private static func encode(_ key: Keyspace.DatabaseKey, into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(key.database))
        writer.writeBytes(key.key)
    }

    private static func key(from reader: inout ByteReader) throws(DecodeError) -> Keyspace.DatabaseKey {
        let database = try Waiters.database(from: &reader)
        return Keyspace.DatabaseKey(database: database, key: try reader.readBytes(limit: reader.remaining, "waiters"))
    }

    private static func database(from reader: inout ByteReader) throws(DecodeError) -> Int {
        try reader.readCount(limit: Keyspace.databaseCount - 1, "database")
    }
}

/// The reply to a command that had to wait.
package struct ServedWaiter: Sendable {
    package var waiter: WaiterID
    package var reply: [UInt8]
}
