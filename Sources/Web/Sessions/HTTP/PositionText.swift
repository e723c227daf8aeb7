import Rooms

/// A position as HTTP clients see it: the epoch in hexadecimal, an underscore, and the offset in decimal. Both have 16
/// digits, so the positions of an epoch sort as strings.
enum PositionText {
    private static let digits = 16

    /// Allocates nothing, because the id of each event of `/sse` has the positions of all its rooms.
    static func append(_ position: Position, to out: inout [UInt8]) {
        @inline(__always) func append(_ number: UInt64, radix: UInt64) {
            // The largest offsets have 20 digits.
            withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 20) { text in
                var (rest, start) = (number, text.count)
                while rest > 0 || text.count - start < digits {
                    let digit = UInt8(truncatingIfNeeded: rest % radix)
                    start -= 1
                    text[start] = digit + (digit < 10 ? UInt8(ascii: "0") : UInt8(ascii: "a") - 10)
                    rest /= radix
                }
                out.append(contentsOf: UnsafeBufferPointer(rebasing: text[start...]))
            }
        }
        append(position.epoch, radix: 16)
        out.append(UInt8(ascii: "_"))
        append(position.offset, radix: 10)
    }

    static func parse(_ text: ArraySlice<UInt8>) -> Position? {
        guard text.count == 2 * digits + 1, text[text.startIndex + digits] == UInt8(ascii: "_"),
            let epoch = UInt64(String(decoding: text.prefix(digits), as: UTF8.self), radix: 16),
            let offset = UInt64(String(decoding: text.suffix(digits), as: UTF8.self))
        else { return nil }
        return Position(epoch: epoch, offset: offset)
    }
}
