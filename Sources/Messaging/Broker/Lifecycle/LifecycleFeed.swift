import DequeModule
import Hubs
import Primitives
import Rooms

/// A node's side of the lifecycle room. It writes the events of the node's connections there, in order and once.
///
/// Each event depends on the node's *lease*, which is its `node_up` in the room's table. An owner that has not heard
/// from the node for some seconds ends the lease and reports its connections as gone (`LifecycleSweep`). If it was only
/// cut off, it takes a new lease when that is done, reports those connections again, and continues with the queued
/// events.
struct LifecycleFeed {
    /// What the relay has to send.
    enum Request {
        case publish(PublishCommand, number: UInt64)
        case read(TableQuery)
    }

    private enum Purpose {
        case lease
        /// The first event of `queue`.
        case event
        case other
    }

    /// The most events that are on their way to the log together. They are made, and applied, in a single turn.
    private static let batchMax = 512
    private static let look = Interval.milliseconds(200)
    private static let check = Interval.seconds(1)

    private let events: LifecycleEvents
    private let node: NodeID
    private let name: String
    private let queueMax: Int
    /// If false, that event is left to the owner's `VacancyTimers`.
    private let writesVacated: Bool
    /// The position of the node's `node_up`.
    private var lease: Position?
    /// What has to be written to get a lease.
    private var claim: (command: PublishCommand, purpose: Purpose)?
    private var isReading = false
    private var nextRead = Instant.zero

    /// The events that are not known to be in the log.
    private var queue: Deque<VisitChange> = []
    /// By their keys, the visits that have begun here and not ended.
    private var open: [[UInt8]: VisitChange.Reasons] = [:]
    /// The visits that the log knows as open, with their order.
    private var stored: [[UInt8]: (visit: VisitChange, serial: UInt64)] = [:]
    /// This node's members in each room, as of the events that were sent.
    private var members: [RoomName: Int] = [:]
    /// The commands that are in flight. The last one has the number `lastNumber`.
    private var batch: [(purpose: Purpose, outcome: PublishOutcome?)] = []
    private var unanswered = 0
    private var lastNumber: UInt64 = 0
    private var lastSerial: UInt64 = 0
    /// The visits that were left out, because too many events were waiting or the table was full.
    private(set) var dropped: UInt64 = 0

    init(room: RoomName, node: NodeID, name: String, queueMax: Int, writesVacated: Bool) {
        events = LifecycleEvents(room: room)
        self.node = node
        self.name = name
        self.queueMax = queueMax
        self.writesVacated = writesVacated
    }

    init(_ room: RoomName, _ settings: BrokerSettings) {
        self.init(
            room: room,
            node: settings.node,
            name: settings.nodes.first { $0.id == settings.node }?.name ?? "",
            queueMax: settings.lifecycleQueueMax,
            writesVacated: settings.vacatedDelay == .zero
        )
    }

    var hasUnsaved: Bool { !queue.isEmpty }

    /// If the start of a visit is dropped, its end is dropped too.
    mutating func add(_ visit: VisitChange) {
        let key = LifecycleEvents.key(of: visit, at: node)
        if visit.isEnd {
            guard open[key]?.remove(visit.reason) != nil, open[key]?.isEmpty == true else { return }
            open[key] = nil
        } else if let reasons = open[key] {
            return open[key] = reasons.union(visit.reason)
        } else {
            guard queue.count < queueMax else { return dropped += 1 }
            open[key] = visit.reason
        }
        queue.append(visit)
    }

    /// On a standby, events wait for a promotion. Finished visits are left out, so that they do not fill the queue.
    mutating func dropFinishedVisits() {
        guard batch.isEmpty, queue.count > 2 * (open.count + stored.count) else { return }
        var starts: [[UInt8]: Int] = [:]
        var finished: Set<Int> = []
        for (row, visit) in queue.enumerated() {
            let key = LifecycleEvents.key(of: visit, at: node)
            if !visit.isEnd {
                starts[key] = row
            } else if let start = starts.removeValue(forKey: key) {
                finished.formUnion([start, row])
            }
        }
        queue = Deque(queue.enumerated().filter { !finished.contains($0.offset) }.map(\.element))
    }

    /// Returns what to send next. Call it while the stream to the owner takes commands.
    mutating func next(at now: Instant) -> [Request] {
        guard batch.isEmpty, !isReading else { return [] }
        if let (command, purpose) = claim.take() { return [send(command, for: purpose)] }
        if let lease, !queue.isEmpty { return sendEvents(under: lease) }
        guard nextRead <= now else { return [] }
        isReading = true
        nextRead = now + (lease == nil ? LifecycleFeed.look : LifecycleFeed.check)
        return [.read(TableQuery(room: events.room, only: LifecycleEvents.key(of: node)))]
    }

    private mutating func sendEvents(under lease: Position) -> [Request] {
        let holds = TableTerms.Condition.unchanged(LifecycleEvents.key(of: node), offset: lease.offset)
        var requests: [Request] = []
        var bytes = 0
        for visit in queue.prefix(LifecycleFeed.batchMax)
        where bytes < 512 << 10 && requests.count < LifecycleFeed.batchMax {
            bytes += visit.details.count
            requests.append(send(events.command(for: visit, at: node, holds), for: .event))
            guard let room = visit.room else { continue }
            let count = members[room, default: 0] + (visit.isEnd ? -1 : 1)
            members[room] = count > 0 ? count : nil
            guard count == (visit.isEnd ? 0 : 1), writesVacated || !visit.isEnd else { continue }
            requests.append(send(events.occupancy(of: room, hasEnded: visit.isEnd, holds), for: .other))
        }
        return requests
    }

    private mutating func send(_ command: PublishCommand, for purpose: Purpose) -> Request {
        batch.append((purpose, nil))
        unanswered += 1
        lastNumber += 1
        return .publish(command, number: lastNumber)
    }

    // MARK: Answers

    /// - Parameter page: nil if the owner has not answered.
    mutating func read(_ page: TablePage?) {
        isReading = false
        guard let page else { return }
        let row = page.publications.first
        if let lease, lease == row.map({ Position(epoch: page.position.epoch, offset: $0.offset) }) { return }
        loseLease()
        // A lease that is up belongs to the node's former process, or to a history that has lost entries.
        guard let row else { return claim = (events.nodeUp(node, name: name), .lease) }
        if !LifecycleEvents.isDown(row) { claim = (events.nodeDown(row), .other) }
    }

    mutating func decided(_ number: UInt64, _ outcome: PublishOutcome) {
        batch[batch.count - 1 - Int(lastNumber - number)].outcome = outcome
        unanswered -= 1
        guard unanswered == 0 else { return }
        let answers = batch
        batch = []
        for (purpose, outcome) in answers {
            switch (purpose, outcome) {
            case (.lease, .appended(let position)?): lease = position
            case (.lease, _): break
            // The events from here on stay in the queue.
            case (_, .unmet(condition: 0)?): return loseLease()
            case (.event, _): noteStored(queue.removeFirst(), isLost: outcome == .tableFull)
            case (.other, _): break
            }
        }
    }

    private mutating func noteStored(_ visit: VisitChange, isLost: Bool) {
        lastSerial += 1
        stored[LifecycleEvents.key(of: visit, at: node)] = visit.isEnd ? nil : (visit, lastSerial)
        if isLost { dropped += 1 }
    }

    private mutating func loseLease() {
        queue.prepend(contentsOf: stored.values.sorted { $0.serial < $1.serial }.map(\.visit))
        lease = nil
        stored = [:]
        members = [:]
    }
}
