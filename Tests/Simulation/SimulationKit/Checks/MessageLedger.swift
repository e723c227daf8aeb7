import Broker
import Hubs
import Primitives
import Rooms

/// What the committed logs of all clusters say about rooms, against which clients check what they see.
///
/// A position names one message, in both regions and forever, even if that message is lost. Offsets are contiguous.
final class MessageLedger {
    /// One epoch of a room.
    private struct Life: Hashable {
        var room: RoomName
        var epoch: UInt64
    }

    private unowned let simulation: Simulation
    /// By offset.
    private var positions: [Life: [UInt64: UInt64]] = [:]
    private var epochs: [RoomName: [UInt64]] = [:]
    /// Each room's messages of all epochs, in the order of their commits.
    private var sequences: [RoomName: [UInt64]] = [:]
    /// The newest acknowledged offset.
    private var acknowledged: [Life: UInt64] = [:]
    /// The messages whose tags pass `filter`.
    private var selected: Set<UInt64> = []
    private(set) var acknowledgedCount = 0
    private(set) var tables = TableModel()

    init(_ simulation: Simulation) { self.simulation = simulation }

    func messages(of room: RoomName) -> [UInt64] { sequences[room] ?? [] }

    /// Where a message was last committed, even if retention has removed it since.
    func position(of message: UInt64, in room: RoomName) -> Position? {
        simulation.examineLogs()
        for epoch in (epochs[room] ?? []).reversed() {
            let matches = positions[Life(room: room, epoch: epoch)]?.filter { $0.value == message }
            if let offset = matches?.keys.max() { return Position(epoch: epoch, offset: offset) }
        }
        return nil
    }

    // MARK: Logs

    func take(_ effect: PartitionState.Effect) {
        switch effect {
        case .published(_, _, let room, .appended(let at), let publication?): commit(publication, room, at.epoch)
        case .released(let room, let epoch, let publication):
            simulation.sometimes.note(.scheduleReleased)
            commit(publication, room, epoch)
        case .changed(let room, let epoch, let publication), .streamed(let room, let epoch, let publication):
            if let publication { commit(publication, room, epoch) }
        case .roomsDeleted(let count): simulation.sometimes.note(.roomEnded, count)
        case .moved: simulation.sometimes.note(.moved)
        case .published, .cursorsMoved, .marked: break
        }
    }

    private func commit(_ publication: Publication, _ name: RoomName, _ epoch: UInt64) {
        let (room, offset, message) = (name.compacted(), publication.offset, messageNumber(publication.body))
        let life = Life(room: room, epoch: epoch)
        if let known = positions[life]?[offset] {
            // The standby has copied it.
            if known != message { simulation.fail("\(room) \(offset) names the messages \(known) and \(message)") }
            return
        }
        if positions[life] == nil, epochs[room] != nil, !simulation.mayBeginEpoch(room) {
            simulation.fail("\(room) began a new epoch")
        }
        if offset > 1, positions[life]?[offset - 1] == nil, !simulation.mayHaveLostWrites {
            simulation.fail("\(room) has offset \(offset), but not the one before")
        }
        record(message, life, offset)
        sequences[room, default: []].append(message)
        let limits = simulation.swarm.broker.hub.namespaces.limits
        if let mistake = tables.take(publication, in: room, limits: limits), !simulation.mayHaveLostWrites {
            simulation.fail("\(room): \(mistake)")
        }
    }

    private func record(_ message: UInt64, _ life: Life, _ offset: UInt64) {
        if positions[life] == nil { epochs[life.room, default: []].append(life.epoch) }
        positions[life, default: [:]][offset] = message
    }

    // MARK: Filters

    static let filter = #"{"key":"rest","cmp":"lt","val":"1"}"#

    /// Returns the tags with which a message is published. One in five passes `filter`.
    func tags(for message: UInt64) -> ArraySlice<UInt8> {
        if message % 5 == 0 { selected.insert(message) }
        return ArraySlice(#"{"rest":"\#(message % 5)"}"#.utf8)
    }

    func passesFilter(in room: RoomName, at position: Position) -> Bool {
        let life = Life(room: room, epoch: position.epoch)
        if positions[life]?[position.offset] == nil { simulation.examineLogs() }
        guard let message = positions[life]?[position.offset] else { return false }
        return selected.contains(message)
    }

    // MARK: Clients

    /// A client has been told that this message is at this position.
    func observe(_ message: UInt64, in room: RoomName, at position: Position) {
        let (life, offset) = (Life(room: room, epoch: position.epoch), position.offset)
        if positions[life]?[offset] == nil { simulation.examineLogs() }
        // After a loss, a new epoch continues with the messages that have survived.
        if positions[life]?[offset] == nil, simulation.mayHaveLostWrites,
            epochs[room]?.contains(where: { positions[Life(room: room, epoch: $0)]?[offset] == message }) == true
        {
            record(message, life, offset)
        }
        let known = positions[life]?[offset]
        guard known != message else { return }
        simulation.fail("a client saw message \(message) at \(room) \(position), where the log has \(known ?? 0)")
    }

    func acknowledge(_ message: UInt64, in room: RoomName, at position: Position) {
        acknowledgedCount += 1
        observe(message, in: room, at: position)
        let life = Life(room: room, epoch: position.epoch)
        acknowledged[life] = max(acknowledged[life] ?? 0, position.offset)
    }

    /// Acknowledged messages are lost only together with their epoch.
    func checkNothingIsMissing(before head: RoomHead, in room: RoomName) {
        guard let last = acknowledged[Life(room: room, epoch: head.epoch)], last >= head.next else { return }
        simulation.fail("\(room) ends before \(head.next), but \(last) was acknowledged in its epoch")
    }
}

/// The number that a simulated publish carries in its payload; 0 for any other message.
func messageNumber(_ body: ArraySlice<UInt8>) -> UInt64 {
    guard let decoded = try? MessageBody(decoding: body) else { return 0 }
    return messageNumber(json: decoded.payload)
}

/// The message number in a bare payload: `{"n":17,"x":"…"}`.
func messageNumber(json: some Collection<UInt8>) -> UInt64 {
    json.dropFirst(5).prefix { $0 >= 48 && $0 <= 57 }.reduce(0) { $0 * 10 + UInt64($1 - 48) }
}
