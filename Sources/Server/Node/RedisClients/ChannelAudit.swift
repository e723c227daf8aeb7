import Admin
import ClusterConfiguration
import Hubs
import Locks
import NodeAccess
import NodeSettings
import Primitives
import RESPServer
import Rooms

/// Writes to the audit log which Redis clients publish or subscribe to the channels of *audited* rooms: those of the
/// delivery class `retained`.
final class ChannelAudit: Sendable {
    private let trail: AuditTrail
    private let names: ChannelNames
    /// `isAudited` has a flag for each namespace, and `index` maps a room's name to the position of its namespace's
    /// flag. Nil while no namespace is audited.
    private let namespaces = RankedLock<(index: PrefixIndex, isAudited: [Bool])?>(.registry, nil)

    /// Returns nil if there is no audit log or `admin.audit_rooms` is off. Otherwise the audit exists even while no
    /// namespace is audited, because a reload can add one.
    init?(_ configuration: ClusterConfiguration, _ trail: AuditTrail) {
        guard configuration.admin.auditsRooms, !configuration.admin.auditLog.isEmpty else { return nil }
        self.trail = trail
        names = ChannelNames(configuration)
        follow(configuration)
    }

    /// Adopts the namespaces of `configuration`, at the start and after a reload.
    func follow(_ configuration: ClusterConfiguration) {
        let isAudited = configuration.namespaces.map { $0.deliveryClass == .retained }
        let index = isAudited.contains(true) ? PrefixIndex(configuration.namespaces.map(\.prefixBytes)) : nil
        namespaces.withLock { $0 = index.map { ($0, isAudited) } }
    }

    func note(_ use: RESPActions.ChannelUse) {
        guard let (index, isAudited) = namespaces.withLock({ $0 }) else { return }
        // Every pattern is recorded, because it may match an audited room.
        if !use.isPattern {
            guard let row = index.longestMatch(of: names.room(of: use.name).bytes), isAudited[row] else { return }
        }
        var entry = AuditLog.Entry(
            use.isPublish ? .publish : .read,
            what: String(decoding: use.isPattern ? use.name[...] : names.shownName(of: use.name), as: UTF8.self),
            client: use.address
        )
        entry.user = String(decoding: use.user, as: UTF8.self)
        entry.via = "redis"
        trail.rooms?.write(entry)
    }
}
