import Primitives

/// A change to a group's membership. It is the data of a `.membership` entry, and takes effect when that entry is
/// applied.
package enum MembershipChange: Equatable, Sendable {
    /// Replaces the learners. Refused while the membership is joint. Learners that are also voters are left out.
    case setLearners([NodeID])
    /// Starts a change of voters and learners. Until `.leaveJoint`, both the old and the new majority must agree. An
    /// outgoing voter may be listed as a learner, and becomes one with `.leaveJoint`.
    case enterJoint(voters: [NodeID], learners: [NodeID])
    /// Completes the change: the outgoing voters are removed.
    case leaveJoint
    /// Makes these nodes the only voters, without the consent of the old ones. Never proposed: after the permanent loss
    /// of a majority, `vencejo recover` writes it directly into the log on disk.
    case recover(voters: [NodeID])

    /// Maximum number of voters, and of learners, in a change. The control group contains every node of the largest
    /// cluster.
    package static let maxMembers = 1024

    /// The membership after this change. Returns nil if the change is invalid for `membership`; applying it then has no
    /// effect.
    package func applied(to membership: Membership) -> Membership? {
        switch self {
        case .setLearners(let learners):
            guard !membership.isJoint, learners.count <= Self.maxMembers else { return nil }
            let kept = Self.unique(learners).filter { !membership.isVoter($0) }
            return Membership(voters: membership.voters, learners: kept)
        case .enterJoint(let voters, let learners):
            let voters = Self.unique(voters)
            guard !membership.isJoint, !voters.isEmpty, voters.count <= Self.maxMembers,
                learners.count <= Self.maxMembers
            else { return nil }
            let kept = Self.unique(learners).filter { !voters.contains($0) }
            return Membership(voters: voters, outgoing: membership.voters, learners: kept)
        case .leaveJoint:
            guard membership.isJoint else { return nil }
            return Membership(voters: membership.voters, learners: membership.learners)
        case .recover(let voters):
            let voters = Self.unique(voters)
            guard !voters.isEmpty, voters.count <= Self.maxMembers else { return nil }
            return Membership(voters: voters)
        }
    }

    /// Layout: tag byte (1 learners, 2 enter, 3 leave, 4 recover), then each list as a varint count and u64 ids.
    package func encoded() -> [UInt8] {
        var writer = ByteWriter(capacity: 64)
        switch self {
        case .setLearners(let learners):
            writer.write(UInt8(1))
            Self.write(learners, to: &writer)
        case .enterJoint(let voters, let learners):
            writer.write(UInt8(2))
            Self.write(voters, to: &writer)
            Self.write(learners, to: &writer)
        case .leaveJoint:
            writer.write(UInt8(3))
        case .recover(let voters):
            writer.write(UInt8(4))
            Self.write(voters, to: &writer)
        }
        return writer.bytes
    }

    package init(decoding data: [UInt8]) throws(DecodeError) {
        let result: Result<MembershipChange, DecodeError> = data.withUnsafeBytes { raw in
            var reader = ByteReader(raw)
            do throws(DecodeError) {
                let change = try Self.read(&reader)
                try reader.expectEnd()
                return .success(change)
            } catch {
                return .failure(error)
            }
        }
        self = try result.get()
    }

    private static func read(_ reader: inout ByteReader) throws(DecodeError) -> MembershipChange {
        let tag = try reader.readByte()
        switch tag {
        case 1: return .setLearners(try readList(&reader))
        case 2:
            let voters = try readList(&reader)
            return .enterJoint(voters: voters, learners: try readList(&reader))
        case 3: return .leaveJoint
        case 4: return .recover(voters: try readList(&reader))
        default: throw .unknown(field: "membership change", value: UInt64(tag))
        }
    }

    private static func readList(_ reader: inout ByteReader) throws(DecodeError) -> [NodeID] {
        let count = try reader.readCount(limit: maxMembers, "members")
        var list: [NodeID] = []
        list.reserveCapacity(count)
        for _ in 0..<count { list.append(NodeID(try reader.read(UInt64.self))) }
        return list
    }

    private static func write(_ list: [NodeID], to writer: inout ByteWriter) {
        writer.writeVarint(UInt64(list.count))
        for id in list { writer.write(id.rawValue) }
    }

    private static func unique(_ list: [NodeID]) -> [NodeID] {
        var result: [NodeID] = []
        for id in list.sorted() where result.last != id { result.append(id) }
        return result
    }
}
