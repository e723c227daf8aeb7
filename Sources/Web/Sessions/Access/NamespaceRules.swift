import Access
import Primitives
import Rooms

/// A namespace's policy in the form that each request needs. It is a class, so that a lookup copies nothing.
final class NamespaceRules {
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
    var presence = PresenceRules()
    var recovery = RecoveryMode.stream

    init(_ namespace: GatewayNamespace, knowsUsers: Bool, deniesByDefault: Bool) {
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
        presence = namespace.presence
        recovery = namespace.recovery
    }
}

/// The rules of all namespaces, looked up by a room's name.
final class NamespaceIndex {
    private let index: PrefixIndex
    /// Longest prefix first. The last one is empty and matches all remaining rooms.
    private let prefixes: [[UInt8]]
    private let rules: ContiguousArray<NamespaceRules>
    private let redeliveries: [RedeliveryRules?]
    private let tables: [TableRules?]
    /// Empty if no namespace has a hook.
    private let hooks: [RoomHooks]
    /// True if the rooms of some namespace have members.
    let haveMembers: Bool
    /// True if some namespace coalesces changes.
    let coalesceAny: Bool
    /// True if some namespace is editable.
    let haveEdits: Bool
    /// True if some namespace has a `publish_rate`.
    private(set) var haveRates: Bool

    /// - Parameter knowsUsers: clients are authenticated.
    init(_ namespaces: [GatewayNamespace], knowsUsers: Bool = false, deniesByDefault: Bool = false) {
        var sorted = namespaces.sorted { $0.prefix.count > $1.prefix.count }
        if sorted.last?.prefix.isEmpty != true { sorted.append(GatewayNamespace()) }
        prefixes = sorted.map(\.prefix)
        index = PrefixIndex(prefixes)
        haveRates = sorted.contains { $0.publishRate > 0 }
        haveEdits = sorted.contains { $0.isEditable }
        haveMembers = sorted.contains { $0.presence.hasMembers }
        rules = ContiguousArray(
            sorted.map { NamespaceRules($0, knowsUsers: knowsUsers, deniesByDefault: deniesByDefault) }
        )
        redeliveries = sorted.map(\.redelivery)
        tables = sorted.map(\.table)
        hooks = sorted.allSatisfy(\.hooks.all.isEmpty) ? [] : sorted.map(\.hooks)
        coalesceAny = tables.contains { $0?.coalesces == true }
    }

    /// Gives each namespace the size and rate that `namespaces` have for its prefix.
    func adoptLimits(of namespaces: [GatewayNamespace]) {
        let new = NamespaceIndex(namespaces)
        haveRates = new.haveRates
        for (row, prefix) in prefixes.enumerated() {
            let wanted = new[new.row(of: RoomName(prefix[...]))]
            rules[row].maxMessageSize = wanted.maxMessageSize
            rules[row].rate = wanted.rate
        }
    }

    var count: Int { rules.count }
    /// True if some namespace uses compression.
    var deflates: Bool { rules.contains(where: \.isDeflated) }

    subscript(row: Int32) -> NamespaceRules { rules[Int(row)] }
    func prefix(_ row: Int32) -> [UInt8] { prefixes[Int(row)] }
    func redelivery(_ row: Int32) -> RedeliveryRules? { redeliveries[Int(row)] }
    func table(_ row: Int32) -> TableRules? { tables[Int(row)] }
    var haveHooks: Bool { !hooks.isEmpty }
    func hooks(of room: RoomName) -> RoomHooks? { hooks.isEmpty ? nil : hooks[Int(row(of: room))] }
    func rate(_ row: Int32) -> RateLimit? { rules[Int(row)].rate }

    /// Returns the row of the namespace with the longest matching prefix.
    func row(of room: RoomName) -> Int32 { Int32(index.longestMatch(of: room.bytes) ?? rules.count - 1) }
}
