import Primitives

/// Notes the steps of the batches that an owner applies, so that its followers can take shortcuts.
///
/// A batch gets a shortcut if it has a read or a script, and has done nothing that `ShortcutStep` cannot express. Short
/// replies are sent with the steps. Longer ones are left out, and the shortcut is then only sent if their relay has
/// confirmed them by the end of the run of entries. A follower that applies the whole run at once has the same state as
/// the owner afterwards.
///
/// Bytes, for each batch: its entry varint, counted from the first of the run; its end in the entry varint; the steps
/// and the replies, each with its length. Replies that are left out have the length 0.
package struct ShortcutRecorder: Sendable {
    private struct Row {
        let place: BatchPlace
        let relay: RelayID
        let sequence: UInt64
        let steps: Range<Int>
        /// Nil if they are left out.
        let replies: [UInt8]?
    }

    /// Sending longer replies would cost the owner more than building them costs a follower.
    static var repliesMax: Int { 256 }
    /// For one batch. Its followers rather run a script that writes more than this.
    static var stepsMax: Int { 32 << 10 }
    /// Further batches of a run get no shortcuts.
    static var runMax: Int { 1 << 20 }

    /// False for the recorder of a keyspace that nobody has lent one.
    let isEnabled: Bool
    /// True while steps are noted.
    private(set) var isActive = false
    /// Where the command that is running begins in its batch.
    var commandPosition: Int = 0
    private var isAbandoned = true
    private var pauses: Int = 0
    private var skipsWork = false
    private var steps = OutputBuffer()
    /// Where the steps of the current batch begin.
    private var start: Int = 0
    private var rows: [Row] = []
    private var replyBytes: Int = 0

    package init(isEnabled: Bool = false) { self.isEnabled = isEnabled }

    /// About the size of what `take` returns.
    package var byteCount: Int { start + replyBytes + 8 * rows.count }

    // MARK: Batches

    @inline(__always)
    mutating func beginBatch() {
        assert(isEnabled && pauses == 0 && steps.count == start, "the batch before has ended")
        if byteCount < ShortcutRecorder.runMax { (isActive, isAbandoned, skipsWork) = (true, false, false) }
    }

    /// The batch gets no shortcut.
    @inline(__always) mutating func abandon() { (isActive, isAbandoned) = (false, true) }

    /// The batch has a read or a script, so a shortcut saves something.
    @inline(__always) mutating func noteSkipped() { skipsWork = true }

    /// What happens until `resume` follows from the last step.
    @inline(__always) mutating func pause() { (isActive, pauses) = (false, pauses &+ 1) }

    @inline(__always) mutating func resume() {
        pauses &-= 1
        isActive = pauses == 0 && !isAbandoned
    }

    @inline(__always)
    mutating func endBatch(at place: BatchPlace, _ relay: RelayID, _ sequence: UInt64, _ outcome: KeyOutcome) {
        guard isEnabled else { return }
        // Longer replies use up the entry's `ReplyAllowance`, on which later batches depend.
        if isActive, skipsWork, case .replied(let bytes) = outcome, 1...ReplyAllowance.shortBytes ~= bytes.count {
            let replies: [UInt8]? = bytes.count <= ShortcutRecorder.repliesMax ? bytes : nil
            rows.append(
                Row(place: place, relay: relay, sequence: sequence, steps: start..<steps.count, replies: replies)
            )
            replyBytes += replies?.count ?? 0
            start = steps.count
        }
        steps.truncate(to: start)
        abandon()
    }

    // MARK: Steps

    mutating func note(_ step: ShortcutStep) { steps.append(step.rawValue) }

    mutating func noteWrite(_ call: Call, version: UInt8) {
        guard call.isFromScript else {
            let position: Int = commandPosition
            return append(.command, bytes: 0) { fields in
                fields.write(version)
                fields.writeCount(position)
            }
        }
        append(.call, bytes: call.arguments.reduce(0) { $0 + 5 + $1.count }) { fields in
            fields.write(version)
            fields.writeCount(call.database)
            fields.writeCount(call.count)
            for argument in call.arguments.all { fields.writeBytes(UnsafeRawBufferPointer(argument)) }
        }
    }

    mutating func noteUse(_ database: Int, _ key: BorrowedBytes) {
        append(.use, bytes: key.count) { fields in
            fields.writeCount(database)
            fields.writeBytes(UnsafeRawBufferPointer(key))
        }
    }

    mutating func noteScript(_ digest: SHA1) {
        append(.script, bytes: MemoryLayout<SHA1>.size) { fields in withUnsafeBytes(of: digest) { fields.writeRaw($0) }
        }
    }

    /// - Parameter bytes: what `fill` writes besides a byte and two numbers.
    @inline(__always)
    private mutating func append(_ step: ShortcutStep, bytes: Int, _ fill: (inout StagedFields) -> Void) {
        guard steps.count - start + bytes <= ShortcutRecorder.stepsMax else { return abandon() }
        steps.append(atMost: 2 + 2 * StagedFields.fieldBytes + bytes) { fields in
            fields.write(step.rawValue)
            fill(&fields)
        }
    }

    // MARK: Runs

    /// Returns the shortcuts for the run of entries from `first` on, and begins the next run.
    mutating func take(first: LogIndex, isConfirmed: (RelayID, UInt64) -> Bool) -> [UInt8] {
        guard !rows.isEmpty else { return [] }
        var bytes = OutputBuffer()
        bytes.reserve(byteCount + 4 * StagedFields.fieldBytes)
        steps.withUnsafeBytes { steps in
            rows.drain { row in
                guard row.replies != nil || isConfirmed(row.relay, row.sequence) else { return }
                bytes.append(atMost: 4 * StagedFields.fieldBytes + row.steps.count + (row.replies?.count ?? 0)) {
                    fields in
                    fields.writeVarint(row.place.index - first)
                    fields.writeCount(row.place.end)
                    fields.writeBytes(UnsafeRawBufferPointer(rebasing: steps[row.steps]))
                    (row.replies ?? []).withUnsafeBytes { fields.writeBytes($0) }
                }
            }
        }
        steps.removeAll(keepingUpTo: 64 << 10)
        (start, replyBytes) = (0, 0)
        return bytes.take()
    }
}
