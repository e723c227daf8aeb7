/// Writes into space that a `ByteWriter` or an `OutputBuffer` has set aside, at about 3 instructions a byte. It does
/// not check that the fields fit, and is only valid inside the closure that gets it.
public struct StagedFields {
    /// The most bytes that a binary number takes.
    @inlinable package static var fieldBytes: Int { 10 }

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

    @inlinable @inline(__always) package mutating func writeCount(_ count: Int) {
        writeVarint(UInt64(truncatingIfNeeded: count))
    }

    /// Writes the digits, of which there are up to `Decimal.digitsMax`.
    @inlinable @inline(__always) package mutating func writeDecimal(_ value: UInt64) {
        guard value >= 10 else { return write(48 &+ UInt8(truncatingIfNeeded: value)) }
        var (count, bound): (Int, UInt64) = (2, 100)
        while value >= bound, count < 20 { (count, bound) = (count &+ 1, bound &* 10) }
        var rest: UInt64 = value
        for place in (0..<count).reversed() {
            next.storeBytes(of: 48 &+ UInt8(truncatingIfNeeded: rest % 10), toByteOffset: place, as: UInt8.self)
            rest /= 10
        }
        next += count
    }

    @inlinable @inline(__always) package mutating func writeRaw(_ bytes: UnsafeRawBufferPointer) {
        guard let source = bytes.baseAddress else { return }
        next.copyMemory(from: source, byteCount: bytes.count)
        next += bytes.count
    }

    /// Writes a varint length, then the bytes.
    @inlinable @inline(__always) package mutating func writeBytes(_ bytes: UnsafeRawBufferPointer) {
        writeCount(bytes.count)
        writeRaw(bytes)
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
