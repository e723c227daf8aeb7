import Primitives

/// What JSON is written to. Hot paths use a `ByteWriter`, for which short pieces are far cheaper than for an array.
package protocol ByteSink {
    mutating func write(_ byte: UInt8)
    mutating func writeRaw(_ content: UnsafeRawBufferPointer)
    /// Appends what `body` writes, for an encoder of many short pieces.
    mutating func write(_ body: (inout ByteWriter) -> Void)
}

extension ByteSink {
    @inline(__always) package mutating func writeLiteral(_ text: StaticString) {
        writeRaw(UnsafeRawBufferPointer(start: text.utf8Start, count: text.utf8CodeUnitCount))
    }
}

extension ByteWriter: ByteSink {
    @inline(__always) package mutating func write(_ body: (inout ByteWriter) -> Void) { body(&self) }
}

extension [UInt8]: ByteSink {
    @inline(__always) package mutating func write(_ byte: UInt8) { append(byte) }
    @inline(__always) package mutating func writeRaw(_ content: UnsafeRawBufferPointer) { append(contentsOf: content) }
}
