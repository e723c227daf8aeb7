import Admin
import ClusterConfiguration
import Locks
import Logging
import NodeKit

/// The audit logs of a node. Each has its own files, so that a flood of client events cannot rotate out the log of
/// admin commands. A log that is turned off is nil.
package final class AuditTrail: Sendable {
    /// Records operators' commands, and changes to Redis users.
    package let commands: AuditLog?
    /// Records commands on the Redis keys that have a prefix in `admin.audit_keys`.
    package let keys: AuditLog?
    /// Records the requests that permissions or limits have denied.
    package let denials: AuditLog?
    private let openedRooms = RankedLock<AuditLog?>(.registry, nil)
    /// Opens the log at `admin.audit_log` plus `suffix`. Returns nil if that setting is empty. With `countsRepeats`,
    /// the log writes equal events that come close together as one line.
    private let open: @Sendable (_ suffix: String, _ countsRepeats: Bool) throws(NodeError) -> AuditLog?

    package init(_ configuration: ClusterConfiguration, node: String, _ logger: Logger) throws(NodeError) {
        let admin = configuration.admin
        open = { (suffix, countsRepeats) throws(NodeError) in
            guard !admin.auditLog.isEmpty else { return nil }
            do throws(AuditLog.Failure) {
                return try AuditLog(
                    path: admin.auditLog + suffix,
                    node: node,
                    sizeMax: admin.auditSize,
                    filesMax: admin.auditFiles,
                    retention: admin.auditRetention,
                    countsRepeats: countsRepeats
                ) { logger.error("cannot write the audit log: \($0)") }
            } catch {
                throw .audit("admin.audit_log: \(error)")
            }
        }
        commands = try open("", false)
        keys = admin.auditedKeys.isEmpty ? nil : try open(".keys", true)
        var denials: AuditLog?
        do throws(NodeError) {
            if admin.auditsDenials { denials = try open(".denials", true) }
        } catch {
            // Not fatal: denials are audited by default, so the operator may have made only the other audit files
            // writable.
            logger.error("denials are not audited: \(error); create the file, or set admin.audit_denials = false")
        }
        self.denials = denials
        try openRoomsLog(for: configuration)
    }

    /// Records who publishes to and reads `retained` rooms.
    package var rooms: AuditLog? { openedRooms.withLock { $0 } }
    package var all: [AuditLog] { [commands, rooms, keys, denials].compactMap { $0 } }

    /// Opens `rooms` if it is not open yet, and `configuration` has retained rooms to audit. Reloads call this too,
    /// because they can add the first namespace with retained rooms.
    package func openRoomsLog(for configuration: ClusterConfiguration) throws(NodeError) {
        guard configuration.auditsRooms, rooms == nil else { return }
        let log = try open(".rooms", false)
        openedRooms.withLock { $0 = $0 ?? log }
    }
}
