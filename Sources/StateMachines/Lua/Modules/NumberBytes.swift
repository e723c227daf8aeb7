/// The bytes of numbers, in either order.
enum NumberBytes {
    /// NaN always gets the bit pattern that x86 produces, whatever the processor.
    static func bits(_ number: Double) -> UInt64 { number.isNaN ? 0xfff8 << 48 : number.bitPattern }

    static func bits(_ number: Float) -> UInt32 { number.isNaN ? 0xffc0 << 16 : number.bitPattern }

    static func append<Bits: FixedWidthInteger>(_ bits: Bits, isBigEndian: Bool = true, to bytes: inout [UInt8]) {
        withUnsafeBytes(of: isBigEndian ? bits.bigEndian : bits.littleEndian) { bytes.append(contentsOf: $0) }
    }

    /// Returns the lowest 64 bits.
    static func read(_ bytes: Slice<UnsafeBufferPointer<UInt8>>, isBigEndian: Bool = true) -> UInt64 {
        isBigEndian
            ? bytes.reduce(0) { bits, byte in bits << 8 | UInt64(byte) }
            : bytes.reversed().reduce(0) { bits, byte in bits << 8 | UInt64(byte) }
    }
}
