import Broker
import Hubs
import Keys
import Primitives
import RESP
import Rooms
import Sessions

/// An independent model of keyed rooms and dead letters, built from the committed publications.
struct TableCheck {
    static let lifecycle = RoomName("lifecycle")
    static let mirror = RoomName("mirror")
    private static let dead = RoomName("dead")

    /// The offset of each key's publication, by room.
    private(set) var tables: [RoomName: [[UInt8]: UInt64]] = [:]
    private(set) var deadLettered: Set<ArraySlice<UInt8>> = []

    static func configure(_ settings: inout BrokerSettings) {
        settings.lifecycleRoom = lifecycle
        if settings.keyPartitions > 0 { settings.mirrors = [MirrorSettings(prefix: [], room: mirror)] }
    }

    static func configure(_ configuration: inout GatewayConfiguration) {
        var namespace = GatewayNamespace()
        namespace.reportsMembers = true
        namespace.redelivery = RedeliveryRules(
            timeout: .milliseconds(30),
            attempts: 2,
            deadLetterRoom: Array(dead.bytes)
        )
        (configuration.namespaces, configuration.lifecycleRoom) = ([namespace], lifecycle)
    }

    static func apply(_ publication: Publication, to table: inout [[UInt8]: UInt64]) {
        guard let body = try? MessageBody(decoding: publication.body), let key = body.key else { return }
        table[key] = body.isRemoval ? nil : publication.offset
    }

    /// Returns what is wrong with the publication.
    mutating func take(_ publication: Publication, in room: RoomName) -> String? {
        guard room == TableCheck.dead || MessageBody.key(of: publication.body) != nil,
            let body = try? MessageBody(decoding: publication.body)
        else { return nil }
        let text = String(decoding: body.payload, as: UTF8.self)
        guard let key = body.key else {
            let message = body.payload.firstRange(of: #""pub":"#.utf8).map { body.payload[$0.upperBound...] } ?? []
            return deadLettered.insert(message).inserted ? nil : "duplicate dead letter: \(text)"
        }
        defer { TableCheck.apply(publication, to: &tables[room, default: [:]]) }
        guard room == TableCheck.lifecycle, !text.contains("node_down") else { return nil }
        let table = tables[room] ?? [:]
        guard (table[key] != nil) == body.isRemoval else { return "this begins or ends twice: \(text)" }
        let parts = key.split(separator: 9)
        guard parts.count == 4 else { return nil }
        let client = Array(([Array("client".utf8)[...]] + parts.suffix(2)).joined(separator: [9]))
        return table[client] == nil ? "this is outside of its connection: \(text)" : nil
    }
}

extension Simulation {
    func awaitTables() -> Bool {
        func rows(_ room: RoomName) -> [[UInt8]: UInt64] {
            for node in nodes { oracle.examine(node, simulation: self) }
            return oracle.tables.tables[room] ?? [:]
        }
        let areEqual = wait(.seconds(90), "tables are what the log says") {
            let expected = rows(TableUser.room)
            return clients.allSatisfy {
                ($0 as? TableUser).map { $0.connection != nil && $0.picture == expected } ?? true
            }
                && [TableUser.room, TableCheck.lifecycle, TableCheck.mirror].allSatisfy { stored($0) == rows($0) }
        }
        let browsers = clients.compactMap { $0 as? Browser }.filter { !$0.isStuck }
        func isExact() -> Bool {
            let keys = rows(TableCheck.lifecycle).keys
            let counts = ["client", "member", "room"].map { kind in keys.count { $0.starts(with: kind.utf8) } }
            return counts == [browsers.count, browsers.count, Set(browsers.map(\.room)).count]
                && browsers.allSatisfy(\.isSubscribed)
        }
        guard areEqual, wait(.seconds(7), "the lifecycle room knows who is there", isExact) else { return false }
        sometimes.note(.deadLetter, oracle.tables.deadLettered.count)
        return wait(.seconds(10), "the mirror has the keys") { Set(rows(TableCheck.mirror).keys) == keyNames }
    }

    /// The table of a room at its owner.
    private func stored(_ room: RoomName) -> [[UInt8]: UInt64]? {
        let partition = swarm.broker.hub.map.partition(of: room)
        guard let node = owner(of: Int(partition.rawValue)),
            var state = node.broker(of: GroupID(partition: partition)).partitionState(partition)
        else { return nil }
        var table: [[UInt8]: UInt64] = [:]
        let page = state.table(of: room).page(after: [], limit: .max, bytes: .max, at: 0)
        for row in page.publications { TableCheck.apply(row, to: &table) }
        return table
    }

    private var keyNames: Set<[UInt8]> {
        guard var keys = oracle.references.last?.keys else { return [] }
        var batch = KeyBatch(kind: .commands)
        batch.items = [.command(database: 0, arguments: [Array("KEYS".utf8), Array("*".utf8)])]
        let outcome = batch.encoded().withUnsafeBytes { try? keys.read($0, from: RelayID(rawValue: 0), now: 0) }
        guard case .replied(let bytes)? = outcome else { return [] }
        var (parser, position) = (RESPReplyParser(), 0)
        let reply = bytes.withUnsafeBytes { try? parser.next($0, from: &position) }
        return Set(reply?.elements?.compactMap(\.bytes) ?? [])
    }
}
