import Rooms

/// The names of rooms in Redis. The channel of the global room is `prefix`, that of any other room is `prefix:room`.
/// Keys have the form `prefix:<kind>:…`. They cannot collide with channels, which have a separate namespace.
/// On Redis Cluster, keys name a room as `{room:<name>}`, a hash tag that puts all its keys in one slot.
package struct RedisNames: Sendable {
    private let channels: ChannelNames
    private let usesHashTags: Bool
    package var prefix: [UInt8] { channels.prefix }
    private var start: [UInt8] { channels.start }

    /// The word keeps the tag from being empty, and thus ignored, if a name starts with `}`.
    private static let tagStart = Array("{room:".utf8)

    package init(prefix: String, broadcastRoom: String, topology: RedisTopology = .single) {
        channels = ChannelNames(prefix: prefix, broadcastRoom: broadcastRoom)
        usesHashTags = topology == .cluster
    }

    init(_ settings: BackplaneSettings) {
        self.init(prefix: settings.prefix, broadcastRoom: settings.broadcastRoom, topology: settings.topology)
    }

    private func label(_ room: RoomName) -> [UInt8] {
        usesHashTags ? Self.tagStart + room.bytes + [UInt8(ascii: "}")] : Array(room.bytes)
    }

    private func room(labelled label: ArraySlice<UInt8>) -> RoomName? {
        guard usesHashTags else { return RoomName(label) }
        let name = label.dropFirst(Self.tagStart.count).dropLast()
        return label.starts(with: Self.tagStart) && label.last == UInt8(ascii: "}") && !name.isEmpty
            ? RoomName(name) : nil
    }

    package func channel(of room: RoomName) -> [UInt8] { Array(channels.channel(of: room)) }

    /// Returns nil if the channel does not belong to a room.
    package func room(of channel: [UInt8]) -> RoomName? { channels.roomWithPrefix(channel) }

    /// A glob pattern for the channels of all rooms except the global one. Special characters in the prefix are
    /// escaped.
    package var pattern: [UInt8] { glob("") }
    /// The same for the keys of all streams.
    package var streamPattern: [UInt8] { glob("stream:") }

    private func glob(_ kind: String) -> [UInt8] { RedisNames.glob(beginningWith: start + Array(kind.utf8)) }

    private static func glob(beginningWith head: [UInt8]) -> [UInt8] {
        var glob: [UInt8] = []
        for byte in head {
            if "*?[]\\^-".utf8.contains(byte) { glob.append(UInt8(ascii: "\\")) }
            glob.append(byte)
        }
        return glob + [UInt8(ascii: "*")]
    }

    /// The channel for a node's own probes. The pattern does not match it, so that each probe is received only once.
    package func probe(of node: String) -> [UInt8] { prefix + Array("~probe~\(node)".utf8) }

    /// The channel on which a node receives the calls of its own deployment.
    package func calls(to node: String, in deployment: String) -> [UInt8] {
        prefix + Array("~calls~\(deployment)~\(node)".utf8)
    }

    /// Matches the probe and call channels of all nodes.
    package var nodePattern: [UInt8] { RedisNames.glob(beginningWith: prefix + Array("~".utf8)) }

    /// The inverse of `calls(to:in:)` and of `probe(of:)`, which has no deployment.
    package func listener(on channel: [UInt8]) -> (node: String, deployment: String?)? {
        func text(_ bytes: ArraySlice<UInt8>) -> String { String(decoding: bytes, as: UTF8.self) }
        let (probes, calls) = (probe(of: ""), prefix + Array("~calls~".utf8))
        if channel.starts(with: probes) { return (text(channel[probes.count...]), nil) }
        guard channel.starts(with: calls), let end = channel[calls.count...].lastIndex(of: UInt8(ascii: "~")) else {
            return nil
        }
        return (text(channel[(end + 1)...]), text(channel[calls.count..<end]))
    }

    /// The first byte of another node's request about client connections. A probe is a number instead.
    package static let callMark = UInt8(ascii: "?")

    /// The stream with the answers to a call.
    package func answers(to call: UInt64) -> [UInt8] { start + Array("answers:\(call)".utf8) }

    package func stream(of room: RoomName) -> [UInt8] { start + Array("stream:".utf8) + label(room) }

    /// A key that changes with the epoch of a room's stream.
    func renewal(of room: RoomName) -> [UInt8] { start + Array("epoch:".utf8) + label(room) }

    /// A key that changes with the cursors of a room.
    func cursorGuard(of room: RoomName) -> [UInt8] { start + Array("cursors:".utf8) + label(room) }

    /// A stream whose entries interrupt one reader's XREAD. Like `barrier`, it is among the nodes' keys.
    func wakeUp(process: UInt64, reader: Int) -> [UInt8] { node("~wake:\(process):\(reader)") }

    /// A key that is only written so that WAIT has something to wait for.
    var barrier: [UInt8] { node("~barrier") }

    /// See `RestoreCheck`.
    func receipt(of name: String) -> [UInt8] { node("~receipt:\(name)") }

    var revocations: [UInt8] { start + Array("revocations".utf8) }

    package func room(ofStream key: [UInt8]) -> RoomName? {
        let head = start + Array("stream:".utf8)
        guard key.count > head.count, key.starts(with: head) else { return nil }
        return room(labelled: key[head.count...])
    }

    /// The Redis key for an idempotency key. It includes the length of the room's name, so that different pairs never
    /// collide.
    package func message(_ id: some Sequence<UInt8>, in room: RoomName) -> [UInt8] {
        key("message", id, in: room)
    }

    /// A lock that a node holds while it takes over the abandoned reservation of an idempotency key.
    package func claim(_ id: some Sequence<UInt8>, in room: RoomName) -> [UInt8] {
        key("claim", id, in: room)
    }

    private func key(_ kind: String, _ id: some Sequence<UInt8>, in room: RoomName) -> [UInt8] {
        let label = label(room)
        return start + Array("\(kind):\(label.count):".utf8) + label + [UInt8(ascii: ":")] + id
    }

    package var messagePattern: [UInt8] { glob("message:") }

    /// The inverse of `message(_:in:)`.
    package func message(ofKey key: [UInt8]) -> (room: RoomName, id: [UInt8])? {
        let head = start + Array("message:".utf8)
        guard key.starts(with: head), let end = key[head.count...].firstIndex(of: UInt8(ascii: ":")),
            let count = Int(String(decoding: key[head.count..<end], as: UTF8.self)), count > 0,
            end + 1 + count < key.count, key[end + 1 + count] == UInt8(ascii: ":")
        else { return nil }
        return room(labelled: key[(end + 1)...].prefix(count)).map { ($0, Array(key[(end + 2 + count)...])) }
    }

    package func node(_ name: String) -> [UInt8] { start + Array("node:\(name)".utf8) }

    /// Exists once a cluster has taken over the rooms.
    package var takeover: [UInt8] { start + Array("taken-over".utf8) }

    /// The consumer group of a named consumer.
    package static func group(_ consumer: [UInt8]) -> [UInt8] { Array("consumer:".utf8) + consumer }

    /// The consumer group that stores the failed attempts of a named consumer.
    static func attemptsGroup(_ consumer: [UInt8]) -> [UInt8] { Array("attempts:".utf8) + consumer }
}
