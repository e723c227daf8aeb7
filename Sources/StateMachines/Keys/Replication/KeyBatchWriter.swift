import Primitives

/// Writes `.commands` batches directly from the memory of their arguments, one after the other in the same memory.
package struct KeyBatchWriter {
    package private(set) var buffer = OutputBuffer()
    private var head = KeyBatch.Head(isRESP3: false)

    package init() {}

    /// Forgets the last batch. `capacity` is the expected size of the new one in bytes.
    @inline(__always)
    package mutating func begin(_ head: KeyBatch.Head, capacity: Int = 0) {
        self.head = head
        buffer.truncate(to: 0)
        buffer.append(atMost: 2 + StagedFields.fieldBytes + min(capacity, 128 << 10)) { fields in
            fields.write(KeyBatch.Kind.commands.rawValue)
            fields.write(head.flags)
            fields.writeVarint(head.ticket)
        }
    }

    /// Frees the memory of a long batch, because the connection may now go idle.
    @inline(__always) package mutating func end() { buffer.removeAll(keepingUpTo: 4096) }

    /// Call it for each command that `KeyBatch.mayBeSlow`.
    @inline(__always)
    package mutating func noteMayBeSlow() {
        guard exchange(&head.isBrief, with: false) else { return }
        withUnsafeBytes(of: head.flags) { buffer.replace(1..<2, with: $0) }
    }

    /// Adds a command whose arguments are `leading`, and then ranges of `input`.
    @inline(__always)
    package mutating func command(
        database: Int,
        leading: EncodedArguments? = nil,
        _ ranges: UnsafeBufferPointer<Range<Int>>,
        of input: UnsafeRawBufferPointer
    ) {
        buffer.append(atMost: 3 + StagedFields.fieldBytes) { fields in
            fields.write(KeyBatch.ItemTag.command.rawValue)
            fields.writeCount(database)
            fields.writeCount((leading?.count ?? 0) + ranges.count)
        }
        if let leading { buffer.append(leading.bytes) }
        EncodedArguments.append(ranges, of: input, to: &buffer)
    }

    /// Adds a transaction. Its commands follow with `member`.
    package mutating func transaction(watches: [KeyBatch.Watch], commands: Int) {
        buffer.append(atMost: 1 + StagedFields.fieldBytes) { fields in
            fields.write(KeyBatch.ItemTag.transaction.rawValue)
            fields.writeCount(watches.count)
        }
        for watch in watches {
            buffer.append(atMost: watch.key.count + 3 * StagedFields.fieldBytes) { fields in
                fields.writeCount(watch.database)
                watch.key.withUnsafeBytes { fields.writeBytes($0) }
                fields.writeVarint(watch.version)
            }
        }
        buffer.append(atMost: StagedFields.fieldBytes) { $0.writeCount(commands) }
    }

    /// Adds a command of a transaction, whose arguments are `leading`, and then `count` that are encoded already.
    package mutating func member(database: Int, leading: EncodedArguments?, count: Int, _ bytes: UnsafeRawBufferPointer)
    {
        buffer.append(atMost: 2 * StagedFields.fieldBytes) { fields in
            fields.writeCount(database)
            fields.writeCount((leading?.count ?? 0) + count)
        }
        if let leading { buffer.append(leading.bytes) }
        buffer.append(bytes)
    }
}

/// Arguments as a batch contains them: each with its length before it.
package struct EncodedArguments {
    package let count: Int
    package let bytes: [UInt8]

    package init(_ arguments: [[UInt8]]) {
        var writer = ByteWriter()
        for argument in arguments { writer.writeBytes(argument) }
        (count, bytes) = (arguments.count, writer.take())
    }

    /// Encodes arguments that are ranges of `input`, in ascending order.
    package static func append(
        _ ranges: UnsafeBufferPointer<Range<Int>>,
        of input: UnsafeRawBufferPointer,
        to buffer: inout OutputBuffer
    ) {
        guard let end = ranges.last?.upperBound, let start = input.baseAddress else { return }
        precondition(end <= input.count, "the arguments lie in the input")
        // The length of an argument takes at most five bytes.
        buffer.append(atMost: end &+ 5 &* ranges.count) { fields in
            for range in ranges {
                let count: Int = range.upperBound &- range.lowerBound
                fields.writeBytes(UnsafeRawBufferPointer(start: start + range.lowerBound, count: count))
            }
        }
    }

    package static func decode(_ bytes: UnsafeRawBufferPointer) -> [[UInt8]] {
        var (reader, arguments): (ByteReader, [[UInt8]]) = (ByteReader(bytes), [])
        while let argument = try? reader.readBytesInPlace() { arguments.append([UInt8](argument)) }
        return arguments
    }
}
