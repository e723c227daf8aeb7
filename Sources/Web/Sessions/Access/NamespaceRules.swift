import Access
import Primitives
import Rooms

/// A namespace's policy in the form that each request needs. It is a class, so that a lookup copies nothing.
final class NamespaceRules {
    let settings: GatewayNamespace
    let access: AccessRules
    /// The largest payload of a publication in bytes.
    var maxMessageSize = Int.max
    /// Nil means unlimited.
    var rate: RateLimit?
    /// Nil means that the connection's own heartbeat applies.
    var heartbeat: Heartbeat?
    var isDeflated = false
    var hasDeltas = false
    var isAudited = false
    var isCritical = false
    var isKeyed = false
    var reportsMembers = false
    var countsDeliveries = false
    var allowsPrefixes = false
    var keepsReadMarkers = false
    var presence = PresenceRules()
    var recovery = RecoveryMode.stream

    init(_ namespace: GatewayNamespace, knowsUsers: Bool, deniesByDefault: Bool) {
        settings = namespace
        access = namespace.accessRules(knowsUsers: knowsUsers, deniesByDefault: deniesByDefault)
        if namespace.maxMessageSize > 0 { maxMessageSize = namespace.maxMessageSize }
        if namespace.publishRate > 0 {
            rate = RateLimit(perSecond: namespace.publishRate, burst: namespace.publishBurst)
        }
        heartbeat = namespace.heartbeat
        isDeflated = namespace.compression
        hasDeltas = namespace.hasDeltas
        isAudited = namespace.isAudited
        isCritical = namespace.isCritical
        isKeyed = namespace.table != nil
        reportsMembers = namespace.reportsMembers
        countsDeliveries = namespace.countsDeliveries
        allowsPrefixes = namespace.allowsPrefixes
        keepsReadMarkers = namespace.keepsReadMarkers
        presence = namespace.presence
        recovery = namespace.recovery
    }
}

/// The rules of all namespaces, looked up by a room's name.
///
/// Subscriptions, rate limits and quotas refer to a namespace by its row, so it keeps that row through reloads.
final class NamespaceIndex {
    private let index: PrefixIndex
    /// Row 0 has the empty prefix. It is repeated in rows that are free, and the first occurrence wins.
    private let rules: ContiguousArray<NamespaceRules>
    private let defaults: (knowsUsers: Bool, deniesByDefault: Bool)
    /// The keyed rooms with the dead letters of webhooks.
    let deadLetterRooms: Set<RoomName>
    /// The keyed rooms that only nodes write to, including `deadLetterRooms`.
    private let reservedRooms: Set<RoomName>
    let haveHooks: Bool
    /// True if the rooms of some namespace have members.
    let haveMembers: Bool
    /// True if some namespace coalesces changes.
    let coalesceAny: Bool
    /// True if some namespace is editable.
    let haveEdits: Bool
    /// True if some namespace has a `publish_rate`.
    let haveRates: Bool
    /// True if some namespace uses compression.
    let deflates: Bool

    /// - Parameter former: the index that this one replaces. Unchanged namespaces keep their very objects.
    init(_ configuration: GatewayConfiguration, after former: NamespaceIndex? = nil) {
        let defaults = (knowsUsers: configuration.knowsUsers, deniesByDefault: configuration.deniesByDefault)
        let keepsDefaults = former.map { $0.defaults == defaults } ?? false
        func rules(for namespace: GatewayNamespace, replacing old: NamespaceRules?) -> NamespaceRules {
            if let old, keepsDefaults, old.settings == namespace { return old }
            return NamespaceRules(namespace, knowsUsers: defaults.knowsUsers, deniesByDefault: defaults.deniesByDefault)
        }
        let general = configuration.namespaces.first { $0.prefix.isEmpty } ?? GatewayNamespace()
        let first = rules(for: general, replacing: former?[0])
        var rows = ContiguousArray(repeating: first, count: former?.count ?? 1)
        var added: [NamespaceRules] = []
        for namespace in configuration.namespaces where !namespace.prefix.isEmpty {
            if let former, case let row = former.row(of: RoomName(namespace.prefix)),
                former.prefix(row) == namespace.prefix
            {
                rows[Int(row)] = rules(for: namespace, replacing: former[row])
            } else {
                added.append(rules(for: namespace, replacing: nil))
            }
        }
        // The first rows have metrics of their own, which go to the shortest prefixes.
        added.sort { $0.settings.prefix.count > $1.settings.prefix.count }
        for row in rows.indices.dropFirst() where rows[row] === first { rows[row] = added.popLast() ?? first }
        rows += added.reversed()
        self.rules = rows
        self.defaults = defaults
        index = PrefixIndex(rows.map(\.settings.prefix))
        deadLetterRooms = configuration.deadLetterRooms
        reservedRooms = configuration.ownRooms.union(deadLetterRooms)
        haveHooks = rows.contains { $0.settings.hooks != RoomHooks() }
        haveMembers = rows.contains { $0.presence.hasMembers }
        coalesceAny = rows.contains { $0.settings.table?.coalesces == true }
        haveEdits = rows.contains { $0.settings.isEditable }
        haveRates = rows.contains { $0.rate != nil }
        deflates = rows.contains { $0.isDeflated }
    }

    var count: Int { rules.count }

    subscript(row: Int32) -> NamespaceRules { rules[Int(row)] }
    func isFree(_ row: Int32) -> Bool { row > 0 && self[row] === self[0] }
    func prefix(_ row: Int32) -> [UInt8] { self[row].settings.prefix }
    func redelivery(_ row: Int32) -> RedeliveryRules? { self[row].settings.redelivery }
    func table(_ row: Int32) -> TableRules? { self[row].settings.table }
    func hooks(of room: RoomName) -> RoomHooks? { haveHooks ? self[row(of: room)].settings.hooks : nil }
    func hasPublishHook(_ room: RoomName) -> Bool { haveHooks && self[row(of: room)].access.hasPublishHook }
    func rate(_ row: Int32) -> RateLimit? { self[row].rate }

    /// Returns the row of the namespace with the longest matching prefix.
    func row(of room: RoomName) -> Int32 { Int32(index.longestMatch(of: room.bytes) ?? 0) }

    /// Whether only the nodes write to the room.
    func isReserved(_ room: RoomName) -> Bool { !reservedRooms.isEmpty && reservedRooms.contains(room) }

    /// Returns why the identity's own permissions do not allow an action, or nil if they do.
    func decide(_ action: Action, in room: RoomName, by identity: Identity) -> PolicyRefusal? {
        decide(action, in: room, under: self[row(of: room)], by: identity)
    }

    /// The same, for a caller that has looked up the room's namespace.
    func decide(_ action: Action, in room: RoomName, under rules: NamespaceRules, by identity: Identity)
        -> PolicyRefusal?
    {
        // Dead letters originate in a room with different rules, so no namespace grants access to them.
        if !deadLetterRooms.isEmpty, deadLetterRooms.contains(room) {
            return Access.decide(identity, action, room, under: .tokensOnly)
        }
        return Access.decide(identity, action, room, under: rules.access)
    }
}
