import Primitives
import RESP

extension KeyPartition {
    /// Like `apply`, and notes what the followers need for their shortcuts.
    package mutating func apply(
        index: LogIndex,
        data: [UInt8],
        into effects: inout [Effect],
        noting recorder: inout ShortcutRecorder
    ) throws(DecodeError) {
        swap(&keyspace.recorder, &recorder)
        defer { swap(&keyspace.recorder, &recorder) }
        try apply(index: index, data: data, into: &effects)
    }

    /// Ends the run of entries from `first` to the last one applied, and returns its shortcuts.
    package mutating func takeShortcuts(of recorder: inout ShortcutRecorder, first: LogIndex) -> [UInt8] {
        recorder.take(first: first) { relay, sequence in
            if case .repeated(.some) = relays.verdict(relay, sequence) { false } else { true }
        }
    }

    /// Like `apply`, for a follower. The rest of the run must be applied before anything else sees the state. Batches
    /// with a shortcut have no outcome among the effects.
    package mutating func apply(
        index: LogIndex,
        data: [UInt8],
        into effects: inout [Effect],
        taking reader: inout ShortcutReader
    ) throws(DecodeError) {
        swap(&shortcuts, &reader)
        defer { swap(&shortcuts, &reader) }
        try apply(index: index, data: data, into: &effects)
    }
}

extension Keyspace {
    // MARK: At the owner

    /// With these features, reads and scripts change more than steps can say.
    @inline(__always)
    mutating func beginRecording() {
        guard recorder.isEnabled, !configuration.maxMemoryPolicy.isLFU, !configuration.notifies(.miss),
            !dependencies.isWatching
        else { return }
        recorder.beginBatch()
    }

    /// Like `run`, while the recorder is active.
    @inline(never)
    mutating func runRecording(_ row: Int, _ call: Call, _ reply: inout RESPWriter) -> Outcome {
        if commands.rows[row].effort?.isScript == true {
            recorder.noteSkipped()
            return perform(row, call, &reply)
        }
        let flags: Command.Flags = commands.rows[row].flags
        guard flags.contains(.write) else {
            // PFCOUNT is read-only by its flags, but stores its result.
            let before: (random: Xoshiro256, version: UInt64) = (random, version)
            defer {
                if flags.contains(.readonly), (random, version) == before {
                    recorder.noteSkipped()
                } else {
                    recorder.abandon()
                }
            }
            return perform(row, call, &reply)
        }
        recorder.noteWrite(call, version: reply.version)
        recorder.pause()
        let mark: Int = reply.count
        let outcome: Outcome = perform(row, call, &reply)
        recorder.resume()
        // XREADGROUP delivers less if its reply comes near the limit, which a follower does not know.
        let isFarFromLimit: Bool = (reply.count - mark) * 4 < reply.limit - mark
        if !isFarFromLimit { recorder.abandon() }
        return outcome
    }

    // MARK: At a follower

    /// Repeats the steps of a batch. `memory` is for the replies of its writes, which are dropped.
    mutating func follow(
        _ steps: UnsafeRawBufferPointer,
        of batch: UnsafeRawBufferPointer,
        _ memory: inout OutputBuffer
    ) throws(DecodeError) {
        var (reader, reply) = (ByteReader(steps), RESPWriter())
        swap(&reply.buffer, &memory)
        defer {
            reply.buffer.removeAll(keepingUpTo: KeyPartition.replyMemoryMax)
            swap(&reply.buffer, &memory)
        }
        while !reader.isAtEnd {
            let tag: UInt8 = try reader.readByte()
            switch ShortcutStep(rawValue: tag) {
            case .command:
                reply.version = try reader.readByte()
                var command = ByteReader(batch)
                command.position = try reader.readCount(limit: batch.count, "command")
                try repeatWrite(&command, isFromScript: false, &reply)
            case .call:
                reply.version = try reader.readByte()
                try repeatWrite(&reader, isFromScript: true, &reply)
            case .use: use(try KeyBatch.readDatabase(&reader), try reader.borrowBytes("key"))
            case .evict: evictIfNeeded(limit: Keyspace.evictionLimit)
            case .serve: serveWaiters()
            case .script:
                let digest: UnsafeRawBufferPointer = try reader.readRaw(count: MemoryLayout<SHA1>.size)
                _ = scripts.source(of: digest.loadUnaligned(as: SHA1.self), isReading: false)
            case .draw: _ = random.next()
            case .time: _ = scripts.time(now, isReading: false)
            case nil: throw .unknown(field: "step", value: UInt64(tag))
            }
        }
    }

    private mutating func repeatWrite(
        _ reader: inout ByteReader,
        isFromScript: Bool,
        _ reply: inout RESPWriter
    ) throws(DecodeError) {
        let database: Int = try KeyBatch.readDatabase(&reader)
        try Arguments.read(from: &reader) { arguments in
            var call = Call(arguments, database: database)
            call.isFromScript = isFromScript
            reply.rollBack(to: 0)
            execute(call, &reply)
        }
    }
}
