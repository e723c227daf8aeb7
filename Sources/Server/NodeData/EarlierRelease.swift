import ClusterConfiguration
import Glibc
import LogFormat
import LogStorage
import Primitives

/// Keeps a node from serving with `ChangedDefaults` if its clients may still expect the earlier ones.
package enum EarlierRelease {
    /// The marker file of a node that entered its cluster with today's defaults. Version 0.6.0 ignores it.
    package static let marker = "defaults"
    /// Once a cluster has this level, all its members have passed `check`, and none can be rolled back.
    private static let settledLevel: UInt16 = 7

    /// Throws unless the node may start. Writes nothing.
    package static func check(_ configuration: ClusterConfiguration, directory: String) throws(ChangedDefaults) {
        guard let changed = ChangedDefaults(in: configuration) else { return }
        // A node in Redis mode need not leave any trace, so it can never rule out that it has run before.
        if configuration.mode == .redis || hasRun(in: directory) { throw changed }
    }

    /// Whether a member that announces this version has the earlier defaults. Older ones than 0.6.0 are refused.
    package static func includes(version: String) -> Bool { version.hasPrefix("0.6.") }

    /// Whether the directory, or the backup that it was restored from, belongs to a cluster that is yet to be upgraded.
    private static func hasRun(in directory: String) -> Bool {
        let meta = directory + "/meta/"
        guard access(meta + marker, F_OK) != 0,
            let file = try? PosixDisk().contents(of: meta + MemberList.file, limit: 16 << 20),
            // Opening the log reports a damaged file.
            let bytes = try? file.withUnsafeBytes({ try MetaFormat.decode(name: MemberList.file, $0) }),
            let members = try? MemberList(decoding: bytes)
        else { return false }
        return members.featureLevel < settledLevel
    }
}
