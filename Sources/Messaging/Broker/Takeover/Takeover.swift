import Hubs
import Primitives

/// The record of a cluster whose rooms are still in Redis. Removing it switches them over to the cluster.
///
/// It changes only by compare-and-set, and keeps nodes from writing to Redis after the final copy pass: a node
/// registers here before it uses Redis, no node registers during a pause, and the record is removed only in a pause in
/// which all nodes have deregistered.
package struct Takeover: Equatable, Sendable {
    /// A process that may be writing to Redis.
    package struct User: Equatable, Sendable {
        package var node: NodeID
        /// Which start of the node this is. The record on a node's disk may be old, so it permits nothing after a
        /// restart.
        package var start: UInt64

        package init(node: NodeID, start: UInt64) {
            self.node = node
            self.start = start
        }
    }

    /// The time in which the last messages are copied.
    package struct Pause: Equatable, Sendable {
        /// Distinguishes this pause from others.
        package var number: UInt64
        /// After this time, any node ends the pause: the one that copies may have died.
        package var limit: Interval

        package init(number: UInt64, limit: Interval) {
            self.number = number
            self.limit = limit
        }
    }

    /// Its name among the cluster's records.
    package static let name = Array("takeover".utf8)

    package var users: [User] = []
    package var pause: Pause?

    package init() {}

    package var encoded: [UInt8] {
        var writer = ByteWriter()
        writer.writeVarint(UInt64(users.count))
        for user in users {
            writer.write(user.node.rawValue)
            writer.writeVarint(user.start)
        }
        if let pause {
            writer.writeVarint(pause.number)
            writer.writeVarint(pause.limit.milliseconds)
        }
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws {
        try bytes.withUnsafeBytes { raw in
            var reader = ByteReader(raw)
            for _ in 0..<(try reader.readCount(limit: reader.remaining, "nodes that use Redis")) {
                users.append(User(node: NodeID(try reader.read(UInt64.self)), start: try reader.readVarint()))
            }
            guard !reader.isAtEnd else { return }
            pause = Pause(number: try reader.readVarint(), limit: .milliseconds(try reader.readVarint()))
            try reader.expectEnd()
        }
    }
}

/// A node's part in a takeover: the route of its hubs, and what it changes in the record.
package struct TakeoverFollower {
    private let own: Takeover.User
    private var record: Takeover?
    private var pausedAt = Instant.zero
    package private(set) var route: RoomRoute

    /// - Parameter isJoining: the node has not seen the cluster's records yet.
    package init(_ own: Takeover.User, isJoining: Bool) {
        self.own = own
        route = isJoining ? .undecided : .cluster
    }

    package mutating func follow(_ record: Takeover?, at now: Instant) {
        if record?.pause != self.record?.pause { pausedAt = now }
        self.record = record
        guard let record else { return route = .cluster }
        route = record.pause == nil && record.users.contains(own) ? .redis : .paused
    }

    /// Returns the record as this node wants it to be, or nil if no change is needed.
    ///
    /// - Parameter isSettled: Redis has answered everything that the hubs sent before their route became `.paused`.
    package func change(at now: Instant, isSettled: () -> Bool) -> Takeover? {
        guard var wanted = record, route == .paused else { return nil }
        wanted.users.removeAll { $0.node == own.node }
        guard let pause = wanted.pause, now - pausedAt < pause.limit else {
            wanted.pause = nil
            wanted.users.append(own)
            return wanted
        }
        return wanted != record && isSettled() ? wanted : nil
    }
}
