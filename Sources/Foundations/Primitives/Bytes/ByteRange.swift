/// A part of a message, counted from the message's first byte. It takes a quarter of a slice's space, and retains
/// nothing.
public struct ByteRange: Equatable, Sendable {
    @usableFromInline let start: UInt32
    @usableFromInline let length: UInt32

    @inlinable package static var empty: ByteRange { ByteRange(at: 0, count: 0) }

    @inlinable @inline(__always) package init(at start: Int, count: Int) {
        (self.start, length) = (UInt32(start), UInt32(count))
    }

    @inlinable @inline(__always) package var count: Int { Int(length) }
    @inlinable @inline(__always) package var isEmpty: Bool { length == 0 }
}

extension ArraySlice<UInt8> {
    @inlinable @inline(__always) package subscript(part: ByteRange) -> ArraySlice<UInt8> {
        let start = startIndex + Int(part.start)
        return self[start..<(start + part.count)]
    }
}

extension UnsafeRawBufferPointer {
    @inlinable @inline(__always) package subscript(part: ByteRange) -> UnsafeRawBufferPointer {
        precondition(Int(part.start) + part.count <= count, "the part is inside the message")
        return UnsafeRawBufferPointer(start: baseAddress?.advanced(by: Int(part.start)), count: part.count)
    }
}
