import Hubs
import JSON
import Primitives
import Rooms

/// Makes the publications of the lifecycle room.
///
/// It is a keyed room: an event that begins something sets a key, and the event that ends it removes the key. The table
/// therefore says what has been reported and not ended, whichever nodes have died, and conditions on it make sure that
/// nothing begins or ends twice.
struct LifecycleEvents {
    /// The first part of a key. Tabs separate the parts, because the names of rooms cannot contain any.
    enum Kind: String {
        /// The node's id follows.
        case node
        /// The node's id and the connection's follow.
        case client
        /// The room, the node's id and the connection's follow.
        case member
        /// The room follows.
        case room

        fileprivate var events: (begin: String, end: String) {
            switch self {
            case .node: ("node_up", "node_cleared")
            case .client: ("connected", "disconnected")
            case .member: ("joined", "left")
            case .room: ("occupied", "vacated")
            }
        }

        var prefix: [UInt8] { Array(rawValue.utf8) + [LifecycleEvents.separator] }
    }

    private static let separator = UInt8(ascii: "\t")
    private static let nodeDown = "node_down"

    let room: RoomName

    // MARK: Keys

    private static func key(_ kind: Kind, _ parts: ArraySlice<UInt8>...) -> [UInt8] {
        kind.prefix + parts.joined(separator: [separator])
    }

    private static func text(_ node: NodeID) -> ArraySlice<UInt8> { Array(String(node.rawValue, radix: 16).utf8)[...] }

    static func key(of node: NodeID) -> [UInt8] { key(.node, text(node)) }

    static func key(of visit: VisitChange, at node: NodeID) -> [UInt8] {
        guard let room = visit.room else { return key(.client, text(node), visit.client[...]) }
        return key(.member, room.bytes, text(node), visit.client[...])
    }

    /// The node that a key of a node, a client or a member belongs to.
    static func node(in key: ArraySlice<UInt8>, _ kind: Kind) -> NodeID? {
        let part = key.split(separator: separator).dropLast(kind == .node ? 0 : 1).last ?? []
        return UInt64(String(decoding: part, as: UTF8.self), radix: 16).map { NodeID($0) }
    }

    /// For a `left` event, the key of the room that was left.
    static func keyOfRoom(leftIn event: Publication) -> [UInt8]? {
        let prefix = Kind.member.prefix
        guard let member = MessageBody.key(of: event.body), member.starts(with: prefix),
            (try? MessageBody(decoding: event.body))?.isRemoval == true
        else { return nil }
        return key(.room, member.dropFirst(prefix.count).prefix { $0 != separator })
    }

    private static func isVacant(_ room: ArraySlice<UInt8>) -> TableTerms.Condition {
        .noKeyBegins(with: key(.member, room, []))
    }

    // MARK: Events of a node

    func nodeUp(_ node: NodeID, name: String) -> PublishCommand {
        let key = LifecycleEvents.key(of: node)
        return begin(.node, key, LifecycleEvents.member("node", Array(name.utf8)[...]), [.absent(key)])
    }

    /// - Parameter lease: holds while the node's own key says that it is up. It is the first condition.
    func command(for visit: VisitChange, at node: NodeID, _ lease: TableTerms.Condition) -> PublishCommand {
        let (key, kind) = (LifecycleEvents.key(of: visit, at: node), visit.room == nil ? Kind.client : .member)
        if visit.isEnd { return end(kind, key, visit.details, [lease, .present(key)]) }
        return begin(kind, key, visit.details, [lease, .absent(key)])
    }

    /// Has no effect if the room has members on other nodes.
    func occupancy(of room: RoomName, hasEnded: Bool, _ lease: TableTerms.Condition) -> PublishCommand {
        let (key, details) = (LifecycleEvents.key(.room, room.bytes), LifecycleEvents.member("channel", room.bytes))
        if hasEnded { return end(.room, key, details, [lease, .present(key), LifecycleEvents.isVacant(room.bytes)]) }
        return begin(.room, key, details, [lease, .absent(key)])
    }

    // MARK: Events on behalf of a lost node

    static func isDown(_ row: Publication) -> Bool {
        (try? MessageBody(decoding: row.body))?.payload.starts(with: head(nodeDown)) ?? false
    }

    /// Ends the node's lease, so that nothing that it still sends counts.
    func nodeDown(_ row: Publication) -> PublishCommand {
        let (key, details) = LifecycleEvents.parts(of: row)
        var message = MessageBody(payload: LifecycleEvents.payload(LifecycleEvents.nodeDown, details))
        message.key = key
        return PublishCommand(room, message, TableTerms([.unchanged(key, offset: row.offset)]))
    }

    /// Ends what a row has begun. For a room, this has no effect if it has members.
    func ending(_ row: Publication, _ kind: Kind) -> PublishCommand {
        var (key, details) = LifecycleEvents.parts(of: row)
        var conditions = [TableTerms.Condition.unchanged(key, offset: row.offset)]
        switch kind {
        case .node: break
        case .client: details += #","code":1006,"reason":"node down""#.utf8
        case .member: details += #","reason":"node down""#.utf8
        case .room: conditions.append(LifecycleEvents.isVacant(key.dropFirst(kind.prefix.count)))
        }
        return end(kind, key, details, conditions)
    }

    static func isVacant(_ row: Publication, in table: KeyedTable) -> Bool {
        let room = (MessageBody.key(of: row.body) ?? []).dropFirst(Kind.room.prefix.count)
        return !table.hasKey(beginningWith: key(.member, room, [])[...])
    }

    // MARK: Messages

    private func begin(_ kind: Kind, _ key: [UInt8], _ details: [UInt8], _ conditions: [TableTerms.Condition])
        -> PublishCommand
    {
        var message = MessageBody(payload: LifecycleEvents.payload(kind.events.begin, details))
        message.key = key
        return PublishCommand(room, message, TableTerms(conditions))
    }

    private func end(_ kind: Kind, _ key: [UInt8], _ details: [UInt8], _ conditions: [TableTerms.Condition])
        -> PublishCommand
    {
        let message = MessageBody(removing: key, payload: LifecycleEvents.payload(kind.events.end, details))
        return PublishCommand(room, message, TableTerms(conditions))
    }

    private static func head(_ event: String) -> [UInt8] { Array(#"{"event":"\#(event)","#.utf8) }

    private static func payload(_ event: String, _ details: [UInt8]) -> ArraySlice<UInt8> {
        (head(event) + details + [UInt8(ascii: "}")])[...]
    }

    private static func parts(of row: Publication) -> (key: [UInt8], details: [UInt8]) {
        let message = try? MessageBody(decoding: row.body)
        let details = message?.payload.drop { $0 != UInt8(ascii: ",") }.dropFirst().dropLast()
        return (message?.key ?? [], Array(details ?? []))
    }

    private static func member(_ name: String, _ text: ArraySlice<UInt8>) -> [UInt8] {
        var member = Array(#""\#(name)":"#.utf8)
        JSONWriter.append(text: text, to: &member)
        return member
    }
}
