import Keys
import Primitives

/// Commands of one connection that travel to a key partition together.
struct Batch {
    /// Added to the size of each batch, so that the number of small ones in flight is bounded as well.
    static let overhead = 1024

    /// The rows of its commands in the `CommandRegistry`.
    let rows: BatchRows
    /// An encoded `KeyBatch`.
    let bytes: ArraySlice<UInt8>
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

/// The rows of a batch's commands in the `CommandRegistry`. Those of a short pipeline need no allocation.
struct BatchRows: RandomAccessCollection {
    private var first = SIMD16<UInt16>()
    private var others: [UInt16]?
    private(set) var endIndex = 0

    var startIndex: Int { 0 }

    init() {}
    init(_ rows: some Sequence<Int>) { for row in rows { append(row) } }

    subscript(index: Int) -> Int {
        @inline(__always) get {
            precondition(index >= 0 && index < endIndex, "the batch has this command")
            return Int(index < first.scalarCount ? first[index] : others.unsafelyUnwrapped[index - first.scalarCount])
        }
    }

    @inline(__always)
    mutating func append(_ row: Int) {
        if endIndex < first.scalarCount { first[endIndex] = UInt16(row) } else { appendOther(UInt16(row)) }
        endIndex += 1
    }

    @inline(never)
    private mutating func appendOther(_ row: UInt16) {
        if others == nil {
            others = []
            others?.reserveCapacity(112)
        }
        others?.append(row)
    }
}

/// Collects commands into a batch. It uses the memory of the last batch again if that is done, so that a GET allocates
/// nothing here.
struct BatchBuilder {
    private var writer = KeyBatchWriter()
    /// The cached size of `writer`, or 0 between batches. If the getters here called the writer, the optimizer would
    /// copy the whole pipeline for each of them.
    private var size = 0
    private var rows = BatchRows()
    private var ticket: UInt64 = 0
    /// The key partition of the current batch, or of the last one.
    private(set) var partition = 0
    private(set) var isReadOnly = true
    /// A script in the batch already carries the channel limits, which apply to the later scripts too.
    private(set) var hasLimits = false
    /// The work of one of its commands can grow with the data.
    private(set) var mayBeSlow = false

    var isEmpty: Bool { size == 0 }

    /// What the batch will be charged against the `FlightBudget`.
    var cost: Int { isEmpty ? 0 : size + Batch.overhead }

    /// Returns true if a command with these arguments needs a new batch. A command that may block has a batch to
    /// itself.
    @inline(__always)
    func isFull(for arguments: UnsafeBufferPointer<Range<Int>>, _ budget: FlightBudget) -> Bool {
        ticket != 0 || rows.count >= budget.batchCommands
            || arguments.reduce(size) { $0 + $1.count } >= budget.batchBytes
    }

    /// `capacity` is the expected size in bytes.
    @inline(__always)
    mutating func begin(partition: Int, _ head: KeyBatch.Head, capacity: Int) {
        assert(isEmpty, "the previous batch was taken")
        writer.begin(head, capacity: capacity)
        (self.partition, ticket, size) = (partition, head.ticket, 1)
        (isReadOnly, hasLimits, mayBeSlow) = (head.ticket == 0, false, false)
    }

    /// `rules` go before the arguments of a script.
    @inline(__always)
    mutating func add(_ command: ParsedCommand, database: Int, writes: Bool, mayBeSlow: Bool, rules: EncodedArguments?)
    {
        if mayBeSlow {
            writer.noteMayBeSlow()
            self.mayBeSlow = true
        }
        writer.command(database: database, leading: rules, command.ranges, of: command.input)
        if rules != nil { hasLimits = true }
        rows.append(command.row)
        size = writer.buffer.count
        if writes { isReadOnly = false }
    }

    /// Makes a batch of one item, which `write` adds. `row` is that of the command that stands for it.
    mutating func single(
        _ row: Int,
        partition: Int,
        _ head: KeyBatch.Head,
        writes: Bool,
        at now: Instant,
        _ write: (inout KeyBatchWriter) -> Void
    ) -> Batch {
        begin(partition: partition, head, capacity: 0)
        write(&writer)
        rows.append(row)
        isReadOnly = !writes
        return take(at: now)
    }

    @inline(__always)
    mutating func take(at now: Instant) -> Batch {
        defer { writer.end() }
        size = 0
        return Batch(
            rows: exchange(&rows, with: BatchRows()),
            bytes: writer.buffer.slice,
            partition: partition,
            ticket: ticket,
            isReadOnly: isReadOnly,
            started: now
        )
    }
}

/// A command that still points into the connection's input buffer. It must not outlive the call that parsed it.
struct ParsedCommand {
    /// Its row in the `CommandRegistry`.
    let row: Int
    /// The input, starting at the command.
    let input: UnsafeRawBufferPointer
    let ranges: UnsafeBufferPointer<Range<Int>>

    /// The argument at this index. The name of the command is the first.
    subscript(index: Int) -> UnsafeRawBufferPointer {
        precondition(index < ranges.count, "the command has this argument")
        return UnsafeRawBufferPointer(rebasing: input[ranges[index]])
    }

    /// The size of the arguments.
    var byteCount: Int { ranges.reduce(0) { $0 + $1.count } }

    /// Copies of the arguments.
    var arguments: [[UInt8]] { ranges.map { [UInt8](input[$0]) } }
}
