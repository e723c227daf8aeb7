import Broker
import Hubs
import Keys
import Primitives
import RESP
import Rooms
import Sessions

/// An independent model of keyed rooms and dead letters, built from the committed publications.
struct TableModel {
    static let deadLetters = RoomName("dead")

    /// The offset of each key's publication, by room.
    private var tables: [RoomName: [[UInt8]: UInt64]] = [:]
    /// When each message last became a dead letter.
    private(set) var deadLettered: [ArraySlice<UInt8>: Timestamp] = [:]

    static func apply(_ publication: Publication, to table: inout [[UInt8]: UInt64]) {
        guard let body = try? MessageBody(decoding: publication.body), let key = body.key else { return }
        table[key] = body.isRemoval ? nil : publication.offset
    }

    /// Returns what is wrong with the publication.
    mutating func take(_ publication: Publication, in room: RoomName, limits: RoomLimits) -> String? {
        guard room == TableModel.deadLetters || MessageBody.key(of: publication.body) != nil,
            let body = try? MessageBody(decoding: publication.body)
        else { return nil }
        let text = String(decoding: body.payload, as: UTF8.self)
        guard let key = body.key else {
            let message = body.payload.firstRange(of: #""pub":"#.utf8).map { body.payload[$0.upperBound...] } ?? []
            // A clock that jumps ahead can end the idempotency window before a crashed node has moved the cursor.
            let last = deadLettered.updateValue(publication.timestamp, forKey: message)
            guard let last, publication.timestamp < last + limits.keyWindow else { return nil }
            return "duplicate dead letter: \(text)"
        }
        defer { TableModel.apply(publication, to: &tables[room, default: [:]]) }
        guard room == LifecycleCheck.room, !text.contains("node_down"), !text.contains("prefix_adopted") else {
            return nil
        }
        let table = tables[room] ?? [:]
        guard (table[key] != nil) == body.isRemoval else { return "this begins or ends twice: \(text)" }
        let parts = key.split(separator: 9)
        guard parts.count == 4 else { return nil }
        let client = Array(([Array("client".utf8)[...]] + parts.suffix(2)).joined(separator: [9]))
        return table[client] == nil ? "this is outside of its connection: \(text)" : nil
    }

    /// The room's table at its owner. Nil if it has no owner, or if that disagrees with the model.
    func agreed(_ room: RoomName, in cluster: SimulatedCluster) -> [[UInt8]: UInt64]? {
        let partition = cluster.swarm.partition(of: room)
        guard var state = cluster.owner(of: partition)?.state(of: partition) else { return nil }
        var table: [[UInt8]: UInt64] = [:]
        let page = state.table(of: room).page(after: [], limit: .max, bytes: .max, at: 0)
        for row in page.publications { TableModel.apply(row, to: &table) }
        return cluster.simulation.mayHaveLostWrites || table == tables[room] ?? [:] ? table : nil
    }
}

/// In the end, the lifecycle room has to list exactly the browsers that are connected.
final class LifecycleCheck: Client {
    static let room = RoomName("lifecycle")

    static func configure(_ configuration: inout GatewayConfiguration) {
        var namespace = GatewayNamespace()
        namespace.reportsMembers = true
        namespace.redelivery = RedeliveryRules(
            timeout: .milliseconds(30),
            attempts: 2,
            deadLetterRoom: Array(TableModel.deadLetters.bytes)
        )
        (configuration.namespaces, configuration.lifecycleRoom) = ([namespace], room)
    }

    override func check(in cluster: SimulatedCluster) {
        guard cluster.isUpgraded else { return }
        let browsers = simulation.clients.compactMap { $0 as? Browser }.filter { !$0.isStuck }
        simulation.wait(.seconds(30), "the lifecycle room knows who is there") {
            guard let keys = simulation.messages.tables.agreed(LifecycleCheck.room, in: cluster)?.keys else {
                return false
            }
            let counts = ["client", "member", "room"].map { kind in keys.count { $0.starts(with: kind.utf8) } }
            return counts == [browsers.count, browsers.count, Set(browsers.map(\.room)).count]
                && browsers.allSatisfy(\.isSubscribed)
        }
        simulation.sometimes.note(.deadLetter, simulation.messages.tables.deadLettered.count)
    }
}

/// In the end, a keyed room has to mirror the Redis keys.
final class MirrorCheck: Client {
    static let room = RoomName("mirror")

    override func check(in cluster: SimulatedCluster) {
        guard cluster.isUpgraded else { return }
        simulation.wait(.seconds(30), "the mirror has the keys") {
            simulation.messages.tables.agreed(MirrorCheck.room, in: cluster).map { Set($0.keys) } == keys(of: cluster)
        }
        simulation.sometimes.note(.mirrorExact)
    }

    private func keys(of cluster: SimulatedCluster) -> Set<[UInt8]> {
        guard var keys = cluster.oracle.references.last?.keys else { return [] }
        var batch = KeyBatch(kind: .commands)
        batch.items = [.command(database: 0, arguments: [Array("KEYS".utf8), Array("*".utf8)])]
        let outcome = batch.encoded().withUnsafeBytes { try? keys.read($0, from: RelayID(rawValue: 0), now: 0) }
        guard case .replied(let bytes)? = outcome else { return [] }
        var (parser, position) = (RESPReplyParser(), 0)
        let reply = bytes.withUnsafeBytes { try? parser.next($0, from: &position) }
        return Set(reply?.elements?.compactMap(\.bytes) ?? [])
    }
}
