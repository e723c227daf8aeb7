import DequeModule
import PeerProtocol
import Primitives
import Rooms

/// Writes the commands of relays into an owner's next entries, in each relay's order.
///
/// A *change* (an edit, append or removal of an earlier message) may have to wait, and the later commands of its relay
/// wait behind it. There are two reasons:
///
/// - The message is *spilled*, or about to be: its body is only in the log. Replicas never read the disk to apply an
///   entry, so the owner reads the body and puts it into the same entry as the change.
/// - The message is not yet *folded*, that is, kept with all its earlier changes applied. This happens, for example, in
///   a room that has only just become editable. The owner first *replays* the room's history to fold the message.
final class CommandIntake {
    private struct Waiting {
        let message: PublishStream
        /// The index of the first command of `message` that is not yet *gathered*: added to an entry of the owner.
        var next = 0
        /// When the changes in `message` stop waiting for a replay, which can take long. They then go to the log
        /// anyway. A change is refused with `.loading` if the replay has not reached the message that it changes.
        let deadline: Instant
        /// Called once all commands of `message` are gathered. See `afterWaitingCommands`.
        var whenGathered: (() -> Void)?
    }

    /// What to do next with a change.
    private enum Step {
        /// Add the change to an entry, together with the body of its message if that is spilled.
        case gather(with: LoadedMessage?)
        /// Wait until the change's message has been spilled, folded, or brought back into memory by an earlier change.
        case wait
        /// The body of the change's message has to be read from the log first.
        case read(SpillPlace)
    }

    /// The bytes that a publish usually takes in an entry, in addition to its command.
    private static let publishOverhead = 20
    private static let replayWait = Interval.milliseconds(500)
    /// How many waiting commands are searched for bodies that can be read together.
    private static let lookAhead = 256

    /// Safe as `unowned`: the `RoomOwner` holds this object, and a pending read retains the `Replica`, which holds the
    /// `RoomOwner`.
    private unowned(unsafe) let owner: RoomOwner
    private let context: ShardContext
    /// One queue for each relay that has waiting commands. No queue is empty.
    private var queues: [Deque<Waiting>] = []
    /// The spilled bodies that the last log read has found. Nil for a body that could not be read.
    private var bodies: [SpillPlace: [UInt8]?] = [:]
    private var isReading = false

    init(_ owner: RoomOwner) {
        self.owner = owner
        context = owner.context
    }

    var isWaiting: Bool { !queues.isEmpty }

    /// Adds a relay's commands to the owner's next entries, or queues those that have to wait.
    func take(_ message: PublishStream) {
        // Each use of the property would retain the owner.
        let owner = owner
        let (mayRepeatErased, mayNeedLoading) = owner.withState {
            ($0.erasures.count > 0 && $0.outboxReceiptCount > 0, $0.mayNeedLoading)
        }
        let pressure = owner.memoryPressure
        let mayWait = !queues.isEmpty || owner.folds.isSpilling || mayNeedLoading
        guard mayRepeatErased || pressure > .normal else { return admit(message, mayWait: mayWait) }
        var message = message
        if mayRepeatErased { stripRepeats(in: &message) }
        if pressure > .normal { refuseGrowth(in: &message, at: pressure) }
        admit(message, mayWait: mayWait)
    }

    @inline(__always)
    private func admit(_ message: PublishStream, mayWait: Bool) {
        if mayWait { enqueue(message) } else { gather(message.commands.indices, of: message) }
    }

    private func enqueue(_ message: PublishStream) {
        let waiting = Waiting(message: message, deadline: context.now + CommandIntake.replayWait)
        if let index = queues.firstIndex(where: { $0[0].message.relay == message.relay }) {
            // A relay raises `attempt` each time it resends all its unanswered commands. Dropping the older attempts
            // keeps the queue at about as many commands as the relay may have in flight.
            while queues[index].count > 1, let last = queues[index].last, last.message.attempt < message.attempt,
                last.whenGathered == nil
            {
                queues[index].removeLast()
            }
            queues[index].append(waiting)
        } else {
            queues.append([waiting])
            advance()
        }
    }

    /// A PostgreSQL outbox may resend a row that was already published, and whose message has been erased since. Strips
    /// the content from such repeats, so that the erased message does not return to the log.
    private func stripRepeats(in message: inout PublishStream) {
        owner.withState { state in
            for index in message.commands.indices {
                message.commands[index] = state.withoutRepeatedContent(message.commands[index])
            }
        }
    }

    /// Replaces the commands for which a replica has no memory. The lifecycle room is exempt: nobody would repeat its
    /// events, and it grows only with the connections.
    private func refuseGrowth(in message: inout PublishStream, at pressure: MemoryPressure) {
        let lifecycle = context.lifecycle?.room
        owner.withState { state in
            for index in message.commands.indices {
                let refusal = state.refusal(of: message.commands[index], at: pressure) { $0 == lifecycle }
                if let refusal { message.commands[index] = refusal.encoded()[...] }
            }
        }
    }

    /// Calls `action` at once, and again each time a relay's currently waiting commands have all been gathered.
    /// Replaces an earlier `action` that is waiting for the same command.
    ///
    /// The owner uses this to remove the rows that a dead node's clients have set in keyed rooms. A waiting command
    /// could set such a row again, so the removal has to be repeated after that command.
    func afterWaitingCommands(_ action: @escaping () -> Void) {
        action()
        for index in queues.indices { queues[index][queues[index].count - 1].whenGathered = action }
    }

    /// Drops the waiting commands, because the owner no longer accepts writes. The relays still have them.
    /// Interrupting a relay's stream makes the owner refuse later commands until the relay resends the dropped ones.
    func stop() {
        for queue in exchange(&queues, with: []) { owner.streams.interrupt(queue[0].message.relay) }
        bodies = [:]
        isReading = false
    }

    /// Gathers the commands that no longer have to wait, and reads the bodies that the others need. Call it at every
    /// tick, and when entries were applied.
    func advance() {
        guard !queues.isEmpty else { return }
        var wanted: [SpillPlace] = []
        for index in queues.indices {
            while var waiting = queues[index].popFirst() {
                if drain(&waiting) {
                    waiting.whenGathered?()
                    continue
                }
                queues[index].prepend(waiting)
                if !isReading { wanted += missingBodies(in: queues[index]) }
                break
            }
        }
        queues.removeAll { $0.isEmpty }
        if !wanted.isEmpty { read(wanted) } else if queues.isEmpty { bodies = [:] }
    }

    /// Gathers the commands of `waiting` in order. Returns false if it stops at one that has to wait.
    private func drain(_ waiting: inout Waiting) -> Bool {
        let message = waiting.message
        var end = waiting.next
        defer {
            gather(waiting.next..<end, of: message)
            waiting.next = end
        }
        while end < message.commands.count {
            if let target = ChangedMessage(encoded: message.commands[end]) {
                guard case .gather(let loaded) = step(for: target, until: waiting.deadline) else { return false }
                // A body that does not fit into an entry with the change is left out, and replicas refuse the change.
                if let loaded = loaded?.fitting(beside: message.commands[end]) {
                    gather(waiting.next..<end, of: message)
                    // Put the body and the change into one entry, and track the body as in flight.
                    owner.folds.write(.load(target), bytes: loaded.body.count + message.commands[end].count) {
                        [end] batch in
                        batch.load(loaded)
                        _ = CommandIntake.add(end..<(end + 1), of: message, to: &batch, upTo: 0)
                    }
                    waiting.next = end + 1
                }
            }
            end += 1
        }
        return true
    }

    private func step(for target: ChangedMessage, until deadline: Instant) -> Step {
        switch owner.withState({ $0.need(ofChanging: target) }) {
        case .nothing: return .gather(with: nil)
        case .resident(let version):
            return owner.folds.writes.isSpilling(version, of: target.room) ? .wait : .gather(with: nil)
        case .replay:
            owner.folds.replayNext(target.room)
            return context.now < deadline ? .wait : .gather(with: nil)
        case .body(let place, let version):
            // An earlier change in flight already carries the body. If it succeeds, the message is back in memory.
            guard !owner.folds.writes.isLoading(target) else { return .wait }
            guard let body = bodies[place] else { return .read(place) }
            return .gather(with: body.map { LoadedMessage(target, version: version, body: $0) })
        }
    }

    // MARK: Reading

    /// Returns the places of the bodies that the queue's first `lookAhead` commands need from the log. Empty unless the
    /// very first command needs one.
    private func missingBodies(in queue: Deque<Waiting>) -> [SpillPlace] {
        var places: [SpillPlace] = []
        for command in queue.lazy.flatMap({ $0.message.commands[$0.next...] }).prefix(CommandIntake.lookAhead) {
            if let target = ChangedMessage(encoded: command), case .read(let place) = step(for: target, until: .zero) {
                places.append(place)
            }
            if places.isEmpty { break }
        }
        return places
    }

    private func read(_ places: [SpillPlace], found: [SpillPlace: [UInt8]?] = [:]) {
        let wanted = Set(places.map(\.entry)).sorted()
        isReading = true
        context.read(owner.replica, each: wanted, maxBytes: 1 << 20) {
            [self, writePeriod = owner.writePeriod] entries in
            // Discard the result if the owner has stopped accepting writes at any time since the read began.
            guard owner.acceptsWrites, owner.writePeriod == writePeriod else { return }
            var found = found
            let data = Dictionary((entries ?? []).map { ($0.index, $0.data) }) { first, _ in first }
            // If a body has moved within the log in the meantime, its old place may yield nil. `advance` then reads the
            // new place.
            let last = max(wanted[0], entries?.last?.index ?? 0)
            for place in places where place.entry <= last {
                found.updateValue(data[place.entry].flatMap { try? place.body(in: $0) }, forKey: place)
            }
            let rest = places.filter { $0.entry > last }
            // A read can stop at its size limit. Go on until it covers `places[0]`, whose command blocks its queue.
            guard found[places[0]] != nil else { return read(rest, found: found) }
            bodies = found
            isReading = false
            advance()
        }
    }

    // MARK: Gathering

    /// Returns the rows that are left.
    @inline(__always)
    private static func add(
        _ rows: Range<Int>,
        of message: PublishStream,
        to batch: inout RoomEntryWriter,
        upTo limit: Int
    ) -> Range<Int> {
        batch.publish(
            relay: message.relay,
            first: message.first,
            acknowledgedBelow: message.acknowledgedBelow,
            message.commands,
            rows,
            upTo: limit
        )
    }

    private func gather(_ rows: Range<Int>, of message: PublishStream) {
        let (owner, limit) = (owner, context.settings.batchBytes)
        var rows = rows
        while !rows.isEmpty, owner.acceptsWrites {
            // Size the entry's buffer in advance. A buffer that grew by doubling could be half empty, and the log keeps
            // it in memory until the entry is flushed.
            var size = 8
            for row in rows {
                size += message.commands[row].count + CommandIntake.publishOverhead
                if size >= limit + 4096 { break }
            }
            owner.gather(capacity: max(message.commands[rows.lowerBound].count, min(size, limit + 4096))) { batch in
                rows = CommandIntake.add(rows, of: message, to: &batch, upTo: limit)
            }
        }
    }
}
