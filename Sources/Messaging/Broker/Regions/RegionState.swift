import Primitives

/// A cluster's role in a pair of regions, as its control group has agreed on it.
package struct RegionState: Equatable, Sendable {
    package enum Role: UInt8, Sendable {
        case primary
        /// A primary that has stopped writing, so that its standby can catch up and take over.
        case handingOver
        case standby
        /// A standby that has asked its primary to hand over.
        case promoting
        /// A former primary that was replaced by force. It keeps its data until an operator lets it follow.
        case fenced
    }

    package var role = Role.primary
    /// Raised by every promotion. When two primaries meet, the higher generation wins.
    package var generation: UInt64 = 1
    /// Raised by every change of the role or the generation. It also identifies a hand-over.
    package var revision: UInt64 = 1
    package var peer: ClusterID?
    /// Where clients reach the other cluster.
    package var peerAddress = ""
    /// This generation began with a forced promotion.
    package var wasForced = false
    /// This standby has data that its primary lacks. It keeps them, and copies nothing more.
    package var hasConflict = false
    /// The standby's revision when it last asked for a hand-over.
    var peerRevision: UInt64 = 0
    /// The revision of the primary's records that this cluster has copied in this generation. At the primary, from
    /// feature level 7, the highest one that it has offered.
    var recordsRevision: UInt64?
    /// Only in a hello: the highest feature level that all members support. It travels in the upper bits of the flags.
    var supportedLevel: UInt16 = 0

    package init(role: Role = .primary) { self.role = role }

    /// Whether the other cluster may copy from this one.
    var isSource: Bool { role == .primary || role == .handingOver }

    /// True for a new standby until it has its primary's users and revocations. Its only change of revision so far is
    /// that to the primary's generation.
    var awaitsFirstRecords: Bool { role == .standby && recordsRevision == nil && revision <= 2 }

    func becoming(_ role: Role) -> RegionState {
        var next = self
        next.role = role
        next.revision += 1
        return next
    }

    func becoming(_ role: Role, in generation: UInt64, isForced: Bool) -> RegionState {
        var next = becoming(role)
        next.generation = generation
        next.wasForced = isForced
        next.recordsRevision = nil
        if role == .primary { next.hasConflict = false }
        return next
    }

    /// A standby may have taken the next generation without its primary hearing of it, so the primary skips that one.
    var forced: RegionState { becoming(.primary, in: generation + (isSource ? 2 : 1), isForced: true) }

    var detached: RegionState {
        var next = self
        next.peer = nil
        next.peerAddress = ""
        next.peerRevision = 0
        return next
    }

    func encode(into writer: inout ByteWriter) {
        writer.write(role.rawValue)
        let flags: UInt64 = (wasForced ? 1 : 0) | (hasConflict ? 2 : 0)
        writer.writeVarints(generation, revision, peerRevision, flags | UInt64(supportedLevel) << 2)
        writer.writeString(peerAddress)
        if let recordsRevision { writer.writeVarints(1, recordsRevision) } else { writer.writeVarint(0) }
        if let peer { writer.writeVarints(1, peer.high, peer.low) } else { writer.writeVarint(0) }
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        guard let role = Role(rawValue: try reader.readByte()) else { throw .malformed("role of a region") }
        self.role = role
        (generation, revision) = try (reader.readVarint(), reader.readVarint())
        peerRevision = try reader.readVarint()
        let flags = try reader.readVarint()
        wasForced = flags & 1 != 0
        hasConflict = flags & 2 != 0
        supportedLevel = UInt16(truncatingIfNeeded: flags >> 2)
        peerAddress = try reader.readString(limit: RegionSettings.addressLimit, "address of a region")
        if try reader.readVarint() != 0 { recordsRevision = try reader.readVarint() }
        if try reader.readVarint() != 0 { peer = try ClusterID(high: reader.readVarint(), low: reader.readVarint()) }
    }
}
