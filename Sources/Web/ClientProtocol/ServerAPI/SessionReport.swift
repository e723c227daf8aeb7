import Primitives

/// The result of a `SessionCall` for one shard, one node, or the cluster.
package struct SessionReport: Equatable, Sendable {
    /// The approximate size limit of the connection and room lists.
    package static let bytesMax = 4 << 20

    /// How many connections matched.
    package var matched = 0
    package private(set) var connections: [ConnectionRecord] = []
    /// Where the next page of a list by id starts. Nil on the last page.
    private var cursor: [UInt8]?
    /// The number of connections in each room.
    package private(set) var rooms: [[UInt8]: Int] = [:]
    private var roomBytes = 0
    package var nodes: [NodeRecord] = []
    package var deliveries = DeliveryCounts()
    /// The members of the cluster that have not answered.
    package var unreached: [String] = []

    package init() {}

    /// `rooms` has exceeded its size limit.
    package var hasTooManyRooms: Bool { roomBytes > SessionReport.bytesMax }

    package mutating func count(_ connections: Int, in room: [UInt8]) {
        if rooms[room] == nil {
            guard !hasTooManyRooms else { return }
            roomBytes += room.count + 24
        }
        rooms[room, default: 0] += connections
    }

    /// Sets the list, truncated to the size limit. `records` must be sorted.
    package mutating func list(_ records: some Sequence<ConnectionRecord>) {
        connections = []
        var bytes = 0
        for record in records {
            bytes += record.weight
            guard bytes <= SessionReport.bytesMax else { return }
            connections.append(record)
        }
    }

    /// Adds the answer of another shard or node to the same call.
    package mutating func add(_ other: SessionReport, of call: SessionCall) {
        matched += other.matched
        nodes += other.nodes
        deliveries.add(other.deliveries)
        unreached += other.unreached
        for (room, connections) in other.rooms { count(connections, in: room) }
        guard case .list(let order, let limit) = call.action else { return }
        var merged = (connections + other.connections).sorted { order.precedes($0.key, $1.key) }
        guard order == .id else { return list(merged.prefix(limit)) }
        // A page must not reach beyond a list that was cut short, or the next one would skip the rest of that list.
        for case let end? in [cursor, other.truncation] {
            merged.removeAll { end.lexicographicallyPrecedes($0.client) }
        }
        list(merged.prefix(limit))
        cursor = truncation
    }

    /// The id of the last connection in the list, if more have matched.
    private var truncation: [UInt8]? { matched > connections.count ? connections.last?.client : nil }

    /// Writes the report in the format of the server API.
    func write(as method: ServerMethod, _ fields: inout MessageWriter, _ out: inout ByteWriter) {
        switch method {
        case .connections:
            fields.map("connections", 0, connections, key: { $0.client[...] }, &out) { $0.write(&$1, &$2) }
            fields.number("total", 0, UInt64(matched), &out)
            if let cursor { fields.text("cursor", 0, cursor[...], &out) }
        case .channels:
            let sorted = rooms.sorted { $0.key.lexicographicallyPrecedes($1.key) }
            fields.map("channels", 0, sorted, key: { $0.key[...] }, &out) { room, fields, out in
                fields.number("num_clients", 0, UInt64(room.value), &out)
            }
        case .info: fields.list("nodes", 0, nodes.sorted { $0.name < $1.name }, &out) { $0.write(&$1, &$2) }
        case .report:
            deliveries.write(&fields, &out)
            fields.number("num_clients", 0, UInt64(matched), &out)
        case .revoke: break
        default: fields.number("num_clients", 0, UInt64(matched), &out)
        }
        if !unreached.isEmpty { fields.texts("unreached", unreached.sorted().map { Array($0.utf8) }, &out) }
    }

    // MARK: Between nodes

    /// Version 0.3.0 rejects a report with round trips, so they are only sent to nodes that ask for them.
    package func encoded(withRoundTrips: Bool = false) -> [UInt8] {
        var writer = ByteWriter()
        writer.writeVarint(UInt64(matched))
        writer.writeVarint(UInt64(connections.count))
        for record in connections { record.encode(into: &writer) }
        writer.writeVarint(UInt64(rooms.count))
        for (room, count) in rooms {
            writer.writeBytes(room)
            writer.writeVarint(UInt64(count))
        }
        writer.writeVarint(UInt64(nodes.count))
        for node in nodes { node.encode(into: &writer) }
        deliveries.encode(into: &writer)
        if withRoundTrips {
            for record in connections { writer.writeVarint(record.roundTrip.map { UInt64($0) + 1 } ?? 0) }
        }
        return writer.bytes
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        matched = try reader.readNumber()
        for _ in 0..<(try reader.readLength()) { connections.append(try ConnectionRecord(from: &reader)) }
        for _ in 0..<(try reader.readLength()) {
            let room = try reader.readText()
            count(try reader.readNumber(), in: room)
        }
        for _ in 0..<(try reader.readLength()) { nodes.append(try NodeRecord(from: &reader)) }
        deliveries = try DeliveryCounts(from: &reader)
        guard reader.remaining > 0 else { return }
        for index in connections.indices {
            let number = try reader.readNumber()
            connections[index].roundTrip = number > 0 ? number - 1 : nil
        }
    }
}

/// One WebSocket, as backends and operators see it.
package struct ConnectionRecord: Equatable, Sendable {
    package var client: [UInt8] = []
    package var user: [UInt8] = []
    package var node = ""
    /// The node's thread that serves it.
    package var shard = 0
    package var address = ""
    /// `json`, `protobuf` or the name of another protocol.
    package var dialect = ""
    package var transport = "websocket"
    /// The `info` claim of its token: JSON, or empty.
    package var info: [UInt8] = []
    package var roles: [String] = []
    package var rooms: [[UInt8]] = []
    /// When it was accepted and when it last sent something, in milliseconds since 1970.
    package var since: Timestamp = 0
    package var lastHeard: Timestamp = 0
    /// The bytes waiting to be written to it.
    package var lag = 0
    /// Of its last answered ping, in milliseconds.
    package var roundTrip: Int?

    package init() {}

    fileprivate var key: ConnectionOrder.Key {
        ConnectionOrder.Key(age: .max - since, lag: lag, rooms: rooms.count, user: user, id: client)
    }

    fileprivate var weight: Int {
        rooms.reduce(200 + user.count + info.count) { $0 + $1.count + 6 } + roles.reduce(0) { $0 + $1.utf8.count + 3 }
    }

    fileprivate func write(_ fields: inout MessageWriter, _ out: inout ByteWriter) {
        fields.text("user", 0, user[...], &out)
        fields.text("transport", 0, transport, &out)
        fields.text("protocol", 0, dialect, &out)
        fields.text("node", 0, node, &out)
        fields.number("shard", 0, UInt64(shard), &out)
        fields.text("address", 0, address, &out)
        fields.number("connected_at_ms", 0, since, &out)
        fields.number("last_heard_at_ms", 0, lastHeard, &out)
        // The columns of a conventional session registry.
        fields.text("connection_id", 0, client[...], &out)
        fields.text("user_id", 0, user[...], &out)
        fields.text("backend_routing_key", 0, "\(node)/\(shard)", &out)
        fields.number("last_ping", 0, lastHeard, &out)
        fields.number("lag_bytes", 0, UInt64(lag), &out)
        if let roundTrip { fields.number("ping_ms", 0, UInt64(roundTrip), &out) }
        fields.texts("roles", roles.map { Array($0.utf8) }, &out)
        if !info.isEmpty { fields.info("conn_info", 0, info[...], &out) }
        fields.message("state", 0, &out) { state, out in
            state.map("channels", 0, rooms, key: { $0[...] }, &out) { _, _, _ in }
        }
    }

    fileprivate func encode(into writer: inout ByteWriter) {
        for bytes in [client, user, info] { writer.writeBytes(bytes) }
        // Version 0.3.0 has no field for the transport.
        let kind = transport == "websocket" ? dialect : "\(dialect)/\(transport)"
        for text in [node, address, kind] { writer.writeString(text) }
        for number in [since, lastHeard, UInt64(lag), UInt64(shard), UInt64(roles.count)] { writer.writeVarint(number) }
        for role in roles { writer.writeString(role) }
        writer.writeVarint(UInt64(rooms.count))
        for room in rooms { writer.writeBytes(room) }
    }

    fileprivate init(from reader: inout ByteReader) throws(DecodeError) {
        (client, user, info) = (try reader.readText(), try reader.readText(), try reader.readText())
        (node, address, dialect) = (try reader.readName(), try reader.readName(), try reader.readName())
        let kind = dialect.split(separator: "/").map { String($0) }
        if kind.count == 2 { (dialect, transport) = (kind[0], kind[1]) }
        (since, lastHeard, lag) = (try reader.readVarint(), try reader.readVarint(), try reader.readNumber())
        shard = try reader.readNumber()
        for _ in 0..<(try reader.readLength()) { roles.append(try reader.readName()) }
        for _ in 0..<(try reader.readLength()) { rooms.append(try reader.readText()) }
    }
}

/// A node and the totals of its WebSockets.
package struct NodeRecord: Equatable, Sendable {
    package var identity = ""
    package var name = ""
    package var version = ""
    package var clients = 0
    package var users = 0
    package var rooms = 0
    package var subscriptions = 0
    package var secondsUp = 0

    package init() {}

    fileprivate func write(_ fields: inout MessageWriter, _ out: inout ByteWriter) {
        fields.text("uid", 0, identity, &out)
        fields.text("name", 0, name, &out)
        fields.text("version", 0, version, &out)
        fields.number("num_clients", 0, UInt64(clients), &out)
        fields.number("num_users", 0, UInt64(users), &out)
        fields.number("num_channels", 0, UInt64(rooms), &out)
        fields.number("num_subs", 0, UInt64(subscriptions), &out)
        fields.number("uptime", 0, UInt64(secondsUp), &out)
    }

    fileprivate func encode(into writer: inout ByteWriter) {
        for text in [identity, name, version] { writer.writeString(text) }
        for number in [clients, users, rooms, subscriptions, secondsUp] { writer.writeVarint(UInt64(number)) }
    }

    fileprivate init(from reader: inout ByteReader) throws(DecodeError) {
        (identity, name, version) = (try reader.readName(), try reader.readName(), try reader.readName())
        (clients, users, rooms) = (try reader.readNumber(), try reader.readNumber(), try reader.readNumber())
        (subscriptions, secondsUp) = (try reader.readNumber(), try reader.readNumber())
    }
}

extension ByteReader {
    fileprivate mutating func readNumber() throws(DecodeError) -> Int { try readCount(limit: 1 << 40, "number") }
    fileprivate mutating func readLength() throws(DecodeError) -> Int { try readCount(limit: remaining, "list") }
    fileprivate mutating func readText() throws(DecodeError) -> [UInt8] { try readBytes(limit: remaining, "text") }
    fileprivate mutating func readName() throws(DecodeError) -> String { try readString(limit: remaining, "name") }
}
