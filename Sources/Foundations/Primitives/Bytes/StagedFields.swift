/// Writes numbers into space that a `ByteWriter` has set aside, at about 3 instructions a byte. It does not check that
/// they fit, and is only valid inside `ByteWriter.writeFields`.
public struct StagedFields {
    /// The most bytes that a field takes.
    @inlinable static var fieldBytes: Int { 10 }

    @usableFromInline var next: UnsafeMutableRawPointer

    @inlinable @inline(__always) init(at start: UnsafeMutableRawPointer) { next = start }

    @inlinable @inline(__always) package mutating func write(_ value: UInt8) {
        next.storeBytes(of: value, as: UInt8.self)
        next += 1
    }

    @inlinable @inline(__always) package mutating func write(_ value: Bool) { write(UInt8(value ? 1 : 0)) }

    @inlinable @inline(__always) package mutating func write(_ value: UInt64) {
        next.storeBytes(of: value.littleEndian, as: UInt64.self)
        next += 8
    }

    /// LEB128, as in Protocol Buffers: seven bits a byte, low bits first.
    @inlinable @inline(__always) package mutating func writeVarint(_ value: UInt64) {
        var rest = value
        while rest >= 0x80 {
            write(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        write(UInt8(truncatingIfNeeded: rest))
    }
}

extension ByteWriter {
    /// Lets `body` write up to `count` fields, and looks for space only once. For the few encoders that run for every
    /// entry: elsewhere, the inlined varints are not worth their code.
    @inlinable @inline(__always)
    package mutating func writeFields(atMost count: Int, _ body: (inout StagedFields) -> Void) {
        precondition(count * StagedFields.fieldBytes <= Stage.count, "the fields fit into an empty stage")
        stage(atMost: count * StagedFields.fieldBytes) { start in
            var fields = StagedFields(at: start)
            body(&fields)
            return fields.next - start
        }
    }
}
