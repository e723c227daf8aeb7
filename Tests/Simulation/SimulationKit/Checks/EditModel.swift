import Primitives
import Rooms

/// The committed publications of the editable room in one epoch, and the folded messages that follow from them.
struct EditHistory {
    struct Step {
        /// The offset at which its message was published.
        let message: UInt64
        /// The message's version before it, or 0.
        let previous: UInt64
        let piece: String
        /// The message afterwards. Nil after a removal.
        let text: String?
        /// The message's tags afterwards.
        var tags: ArraySlice<UInt8> = []
        /// The message's next version.
        var replacedAt = UInt64.max
    }

    private(set) var steps: [Step] = []
    /// Messages up to here need not be kept, because the room was not editable yet.
    var floor: UInt64 = 0
    let retention: Int

    init(retention: Int) { self.retention = retention }

    var end: UInt64 { UInt64(steps.count) }

    subscript(offset: UInt64) -> Step? { offset > 0 && offset <= end ? steps[Int(offset) - 1] : nil }

    /// The versions of the messages that the room has when it ends at `offset`, in their order.
    func versions(at offset: UInt64) -> [UInt64] {
        let count = Int(min(offset, end))
        let rows = (0..<count).filter { steps[$0].replacedAt > offset }
        return rows.suffix(retention > 0 ? retention : count).map { UInt64($0 + 1) }
    }

    /// Returns what is wrong with the publication.
    mutating func append(_ body: MessageBody) -> String? {
        let piece = EditModel.text(body.payload)
        let kind = body.change?.kind
        if kind != .remove, steps.contains(where: { $0.piece == piece }) { return "\(piece) was stored twice" }
        guard let message = body.change?.message else {
            steps.append(Step(message: end + 1, previous: 0, piece: piece, text: piece, tags: body.tags))
            return nil
        }
        guard let previous = versions(at: end).first(where: { self[$0]?.message == message }),
            let before = self[previous]?.text
        else { return "message \(message) was changed, although it is gone" }
        var text: String? = kind == .append ? before + piece : piece
        if kind == .remove { text = nil }
        let version = end + 1
        steps[Int(previous) - 1].replacedAt = version
        let tags = body.change?.replacesTags == true ? body.tags : steps[Int(previous) - 1].tags
        steps.append(Step(message: message, previous: previous, piece: piece, text: text, tags: tags))
        return nil
    }

    /// What a new epoch continues with.
    func prefix(through offset: UInt64) -> EditHistory {
        var kept = self
        kept.steps = Array(steps.prefix(Int(offset)))
        kept.floor = min(floor, offset)
        for row in kept.steps.indices where steps[row].replacedAt > offset { kept.steps[row].replacedAt = .max }
        return kept
    }
}

/// An independent model of the editable room, built from the committed logs of all clusters.
final class EditModel {
    /// What the model needs to know of a partition's state.
    struct Status {
        let epoch: UInt64
        let end: UInt64
        let isEditable: Bool
        let isActive: Bool

        init(_ state: PartitionState) {
            let head = state.head(of: EditModel.room)
            epoch = head.epoch
            end = head.next - 1
            (isEditable, isActive) = (state.isEditable(EditModel.room), state.copy.mode == .active)
        }
    }

    static let room = RoomName("edit:a")

    static func policy(seed: UInt64) -> NamespacePolicy {
        var random = Xoshiro256(seed: SplitMix64.mix(seed &+ 6))
        let count: UInt64 = random.pick([0, 0, 3, 20])
        // A message may outgrow a browser's queue.
        return NamespacePolicy(prefix: Array("edit:".utf8), retentionCount: count, edits: EditRules(maxBytes: 6000))
    }

    /// All payloads are JSON strings without escapes, except for those of removals.
    static func text(_ json: some Sequence<UInt8>) -> String {
        String(decoding: json.filter { $0 != UInt8(ascii: "\"") }, as: UTF8.self)
    }

    private unowned let simulation: Simulation
    private let empty: EditHistory
    private var epochs: [UInt64: EditHistory] = [:]

    init(_ simulation: Simulation) {
        self.simulation = simulation
        empty = EditHistory(retention: Int(EditModel.policy(seed: simulation.scenario.seed).retentionCount))
    }

    /// Has at least what any client can have seen.
    func history(of epoch: UInt64) -> EditHistory {
        for cluster in simulation.clusters {
            let group = GroupID(partition: cluster.swarm.partition(of: EditModel.room))
            for node in cluster.nodes where node.isRunning { cluster.oracle.examine(node, group) }
        }
        return epochs[epoch] ?? empty
    }

    /// Nil unless the room is in use, and in this partition.
    func status(of state: PartitionState?) -> Status? {
        guard simulation.scenario.has(.edits), let state,
            state.partition == simulation.swarm.partition(of: EditModel.room)
        else { return nil }
        return Status(state)
    }

    /// Takes one committed entry. A standby commits again what the primary has.
    func take(_ effects: [PartitionState.Effect], from before: Status, to after: Status) {
        var publications: [Publication] = []
        for case .published(_, _, let room, _, let publication?) in effects where room == EditModel.room {
            publications.append(publication)
        }
        let start = after.end - UInt64(publications.count)
        var history = epochs.removeValue(forKey: after.epoch) ?? (epochs[before.epoch] ?? empty).prefix(through: start)
        for publication in publications where publication.offset == history.end + 1 {
            guard let body = try? MessageBody(decoding: publication.body) else { continue }
            if let mistake = history.append(body) { simulation.fail("\(EditModel.room): \(mistake)") }
        }
        if history.end < after.end { simulation.fail("the model of \(EditModel.room) lacks offset \(history.end + 1)") }
        if before.isEditable, !after.isEditable, after.isActive, after.end > 0, !simulation.mayHaveLostWrites {
            simulation.fail("\(EditModel.room) has stopped being editable, and has lost its folded messages")
        }
        if !after.isEditable || !before.isEditable && !publications.isEmpty {
            history.floor = max(history.floor, after.end)
        }
        epochs[after.epoch] = history
    }
}
