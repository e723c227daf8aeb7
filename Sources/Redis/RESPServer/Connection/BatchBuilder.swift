import Keys
import Primitives

/// Commands of one connection that travel to a key partition together.
struct Batch {
    /// Added to the size of each batch, so that the number of small ones in flight is bounded as well.
    static let overhead = 1024

    /// The rows of its commands in the `CommandRegistry`.
    let rows: [UInt16]
    /// An encoded `KeyBatch`.
    let bytes: [UInt8]
    let partition: Int
    /// 0 if the batch cannot block.
    let ticket: UInt64
    /// True if none of its commands writes.
    let isReadOnly: Bool
    var started: Instant

    /// The commands as the client sent them. This decodes the batch, so keep it off hot paths.
    var calls: [[[UInt8]]] {
        let decoded = try? bytes.withUnsafeBytes { raw throws(DecodeError) in try KeyBatch(decoding: raw) }
        return (decoded?.items ?? []).flatMap { item in
            switch item {
            case .command(_, let arguments): [ScriptCaller.plain(arguments)]
            case .transaction(_, let commands): commands.map { ScriptCaller.plain($0.arguments) }
            }
        }
    }
}

/// Collects commands into a batch. It reuses the buffers of an earlier batch, so that a GET allocates nothing here.
struct BatchBuilder {
    private var writer: KeyBatchWriter?
    /// The cached size of `writer`. If the getters here called the writer, the optimizer would copy the whole pipeline
    /// for each of them.
    private var size = 0
    private var rows: [UInt16] = []
    private var memory: [UInt8] = []
    private var ticket: UInt64 = 0
    /// The key partition of the current batch, or of the last one.
    private(set) var partition = 0
    private(set) var isReadOnly = true
    /// A script in the batch already carries the channel limits, which apply to the later scripts too.
    private(set) var hasLimits = false
    /// The work of one of its commands can grow with the data.
    var mayBeSlow = false

    var isEmpty: Bool { writer == nil }

    /// What the batch will be charged against the `FlightBudget`.
    var cost: Int { isEmpty ? 0 : size + Batch.overhead }

    /// Returns true if a command with these arguments needs a new batch. A command that may block has a batch to
    /// itself.
    @inline(__always)
    func isFull(for arguments: [Range<Int>], _ budget: FlightBudget) -> Bool {
        ticket != 0 || rows.count >= budget.batchCommands
            || arguments.reduce(size) { $0 + $1.count } >= budget.batchBytes
    }

    /// `capacity` is the expected size in bytes.
    mutating func begin(partition: Int, ticket: UInt64, isRESP3: Bool, isResumable: Bool, capacity: Int) {
        assert(isEmpty, "the previous batch was taken")
        writer = KeyBatchWriter(
            isRESP3: isRESP3,
            isResumable: isResumable,
            ticket: ticket,
            memory: &memory,
            capacity: capacity
        )
        rows.removeAll(keepingCapacity: true)
        self.partition = partition
        self.ticket = ticket
        isReadOnly = ticket == 0
        hasLimits = false
        mayBeSlow = false
    }

    /// `rules` go before the arguments of a script.
    @inline(__always)
    mutating func add(_ command: ParsedCommand, database: Int, writes: Bool, rules: ScriptRules?) {
        // `writer` is never bound to a name, because a second reference would copy the bytes.
        writer!.command(database: database, leading: rules?.arguments ?? [], command.ranges, of: command.input)
        if rules != nil { hasLimits = true }
        rows.append(UInt16(command.row))
        size = writer!.byteCount
        if writes { isReadOnly = false }
    }

    mutating func take(at now: Instant) -> Batch {
        var taken: [UInt16] = []
        swap(&taken, &rows)
        return Batch(
            rows: taken,
            bytes: writer.take()!.bytes,
            partition: partition,
            ticket: ticket,
            isReadOnly: isReadOnly,
            started: now
        )
    }

    /// Keeps a completed batch's buffers for the next one. Large buffers are freed, because the connection may now go
    /// idle.
    mutating func recycle(_ batch: Batch) {
        guard isEmpty else { return }
        rows = batch.rows
        memory = batch.bytes.capacity > 4096 ? [] : batch.bytes
    }
}

/// What is sent to a key partition along with a script: the user's rules, the channel limits, and whether to report
/// calls for MONITOR.
struct ScriptRules {
    var arguments: [[UInt8]]
}

/// A command that still points into the connection's input buffer. It must not outlive the call that parsed it.
struct ParsedCommand {
    /// Its row in the `CommandRegistry`.
    let row: Int
    /// The input, starting at the command.
    let input: UnsafeRawBufferPointer
    let ranges: [Range<Int>]

    /// The argument at this index. The name of the command is the first.
    subscript(index: Int) -> UnsafeRawBufferPointer { UnsafeRawBufferPointer(rebasing: input[ranges[index]]) }

    /// Copies of the arguments.
    var arguments: [[UInt8]] { ranges.map { [UInt8](input[$0]) } }
}
