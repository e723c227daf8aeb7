import DequeModule
import Hubs
import PeerProtocol
import Primitives

/// The commands that a relay sends to a partition's owner, in order.
///
/// Each command has a sequence number in the stream, and the relay id names the stream. The partition therefore
/// recognizes a command that arrives again, after a broken link or a change of owner, and answers it with the first
/// outcome.
struct CommandStream: ~Copyable {
    struct Command {
        var bytes: ArraySlice<UInt8>
        var hub: Int
        var token: RequestToken
        var deadline: Instant
        /// The client wants to know how many subscribers get the message.
        var isCounted = false
        /// The client has its answer, from the owner or because of a timeout.
        var isAnswered = false
        var isDecided = false
    }

    private(set) var relay: RelayID
    /// Total size of `commands`.
    private(set) var byteCount = 0
    private var commands = UniqueDeque<Command>()
    /// Sequence number of `commands[0]`.
    private var base: UInt64 = 1
    /// Incremented whenever the stream is sent again. After a hole, an owner ignores the rest of the attempt.
    private var attempt: UInt32 = 1
    /// How many of `commands` were sent in this attempt.
    private var sent = 0
    private var sentBytes = 0

    init(relay: RelayID) { self.relay = relay }

    var isEmpty: Bool { commands.isEmpty }
    var count: Int { commands.count }
    /// The deadline of the oldest command of a client.
    var firstDeadline: Instant? {
        for row in commands.indices where commands[row].deadline < .distantFuture { return commands[row].deadline }
        return nil
    }
    var hasUnsent: Bool { sent < commands.count }
    /// True if the owner still has to decide commands that it was sent.
    var awaitsOutcomes: Bool { sent > 0 }

    @inline(__always)
    mutating func append(_ command: consuming Command) {
        byteCount += command.bytes.count
        commands.append(command)
    }

    /// The sequence number of the next command, if none is in the stream.
    var nextIfEmpty: UInt64? { isEmpty ? base : nil }

    /// The next command was decided without being in the stream.
    mutating func skipDecided() {
        invariant(isEmpty, "waiting commands keep their sequence numbers", "\(count) from \(base) on")
        base += 1
    }

    /// Starts again under another name. The stream must be empty.
    mutating func rename(_ relay: RelayID) {
        invariant(isEmpty, "waiting commands keep their relay id", "\(count) from \(base) on")
        self.relay = relay
        base = 1
        sent = 0
    }

    var undecided: [Command] { commands.indices.map { commands[$0] }.filter { !$0.isDecided } }

    /// Marks all undecided commands to be sent again.
    mutating func restart() {
        attempt += 1
        sent = 0
        sentBytes = 0
    }

    /// True if the refusal concerns the current attempt.
    func isRefused(by refusal: PublishRefusal) -> Bool {
        relay == refusal.relay && attempt == refusal.attempt
    }

    /// - Parameter window: how much may be sent and undecided. The last command may exceed its bytes.
    func hasNext(in window: InFlight.Amount) -> Bool {
        sent < min(commands.count, window.commands) && sentBytes < window.bytes
    }

    /// Returns the next unsent commands of this attempt as one message of bounded size, if `hasNext`.
    ///
    /// - Parameter batch: an empty array for the commands.
    mutating func takeNext(
        for partition: PartitionID,
        window: InFlight.Amount,
        reusing batch: consuming [ArraySlice<UInt8>]
    ) -> PublishStream {
        let end = min(commands.count, window.commands)
        let room = min(window.bytes - sentBytes, 1 << 20)
        batch.reserveCapacity(min(end - sent, 4096))
        var bytes = 0
        let first = base + UInt64(sent)
        while sent < end, bytes < room, batch.count < 4096 {
            bytes += commands[sent].bytes.count
            batch.append(commands[sent].bytes)
            sent += 1
        }
        sentBytes += bytes
        assertConsistent()
        return PublishStream(
            partition: partition,
            relay: relay,
            attempt: attempt,
            first: first,
            acknowledgedBelow: base,
            commands: batch
        )
    }

    // MARK: Outcomes

    /// Returns the command if it is not decided yet.
    func undecided(_ sequence: UInt64) -> Command? {
        guard let row = row(sequence), !commands[row].isDecided else { return nil }
        return commands[row]
    }

    /// Notes that a command is decided. Returns who has to be told, or nil if the client was already answered.
    @inline(__always)
    mutating func decide(_ sequence: UInt64) -> (token: RequestToken, hub: Int, isCounted: Bool)? {
        guard let row = row(sequence) else { return nil }
        func decide(_ command: inout Command) -> (token: RequestToken, hub: Int, isCounted: Bool)? {
            command.isDecided = true
            guard !command.isAnswered else { return nil }
            command.isAnswered = true
            return (command.token, command.hub, command.isCounted)
        }
        return decide(&commands[row])
    }

    private func row(_ sequence: UInt64) -> Int? {
        guard sequence >= base, sequence - base < UInt64(commands.count) else { return nil }
        return Int(sequence - base)
    }

    /// Removes the decided commands at the start of the stream, and returns their number.
    @discardableResult
    mutating func removeDecided() -> Int {
        var removed = 0
        while !commands.isEmpty, commands[0].isDecided {
            let bytes = commands.removeFirst().bytes.count
            byteCount -= bytes
            if removed < sent { sentBytes -= bytes }
            removed += 1
        }
        base += UInt64(removed)
        sent = max(0, sent - removed)
        assertConsistent()
        return removed
    }

    private func assertConsistent() {
        assert(sent <= commands.count, "the commands in flight are a prefix of the stream")
        assert(!isEmpty || byteCount == 0, "each command's bytes are counted once")
        assert(sent > 0 || sentBytes == 0, "the window is free when nothing is in flight")
        assert(hasUnsent ? sentBytes <= byteCount : sentBytes == byteCount, "only sent commands use the window")
    }

    /// Returns the commands whose clients have waited too long. They stay in the stream, because they may be in the log
    /// already, and because the commands after them must keep their sequence numbers.
    mutating func takeOverdue(at now: Instant) -> [Command] {
        var overdue: [Command] = []
        // The relay's own commands have no deadline, and may stand between others.
        for row in commands.indices where !commands[row].isAnswered && commands[row].deadline < .distantFuture {
            guard commands[row].deadline <= now else { break }
            commands[row].isAnswered = true
            overdue.append(commands[row])
        }
        return overdue
    }
}
