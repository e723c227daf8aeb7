/// Where an encoder appends a message: to an array, or to a writer that holds other parts of a frame.
package protocol ByteOutput {
    /// Appends what `body` writes.
    mutating func write(_ body: (inout ByteWriter) -> Void)
}

extension [UInt8]: ByteOutput {}

extension ByteWriter: ByteOutput {
    @inline(__always) package mutating func write(_ body: (inout ByteWriter) -> Void) { body(&self) }
}
