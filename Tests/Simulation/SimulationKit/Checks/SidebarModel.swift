import Primitives
import Rooms

/// An independent model of unread counts: it keeps every committed publication, and counts anew each time.
final class SidebarModel {
    private enum Step {
        case message(isForStaff: Bool)
        /// `isForStaff` is nil if the message keeps its tags.
        case edit(of: UInt64, isForStaff: Bool?)
        case removal(of: UInt64)
    }

    static let prefix = "side:"
    static let rooms = (1...4).map { "\(prefix)\($0)" }
    static let staffTags = ArraySlice(#"{"for":"staff"}"#.utf8)
    static let guestFilter = #"{"key":"for","cmp":"neq","val":"staff"}"#

    static var policy: NamespacePolicy {
        var policy = NamespacePolicy(prefix: Array(prefix.utf8), edits: EditRules(maxBytes: 6000))
        policy.keepsReadMarkers = true
        return policy
    }

    /// The rooms that have accepted a marker. Messages from before that would count as read, so there are none.
    var openRooms: Set<String> = []
    /// By user and room: the highest marker that was sent, and the highest that was acknowledged.
    var requested: [String: [String: UInt64]] = [:]
    var acknowledged: [String: [String: UInt64]] = [:]
    private var steps: [String: [Step]] = [:]

    func end(of room: String) -> UInt64 { UInt64(steps[room]?.count ?? 0) }

    /// A standby commits again what the primary has.
    func take(_ effect: PartitionState.Effect) {
        guard case .published(_, _, let name, _, let publication?) = effect,
            name.bytes.starts(with: SidebarModel.prefix.utf8), publication.offset == end(of: name.description) + 1,
            let body = try? MessageBody(decoding: publication.body)
        else { return }
        let isForStaff = body.tags == SidebarModel.staffTags
        let step: Step =
            switch body.change {
            case nil: .message(isForStaff: isForStaff)
            case let change? where change.kind == .remove: .removal(of: change.message)
            case let change?: .edit(of: change.message, isForStaff: change.replacesTags ? isForStaff : nil)
            }
        steps[name.description, default: []].append(step)
    }

    /// The messages that a user can see when the room ends at this offset.
    func messages(in room: String, at end: UInt64, ofGuest isGuest: Bool) -> [UInt64] {
        var areForStaff: [UInt64: Bool] = [:]
        for (offset, step) in zip(UInt64(1)..., (steps[room] ?? []).prefix(Int(end))) {
            switch step {
            case .message(let isForStaff): areForStaff[offset] = isForStaff
            case .edit(let message, let isForStaff): areForStaff[message] = isForStaff ?? areForStaff[message]
            case .removal(let message): areForStaff[message] = nil
            }
        }
        return areForStaff.filter { !isGuest || !$0.value }.keys.sorted()
    }

    func unread(in room: String, at end: UInt64, after marker: UInt64, ofGuest isGuest: Bool) -> Int {
        messages(in: room, at: end, ofGuest: isGuest).count { $0 > marker }
    }
}
