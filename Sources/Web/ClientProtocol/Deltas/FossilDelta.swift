/// The delta format of Fossil, which Centrifugo's SDKs decode. Numbers are written in base 64.
///
///     size "\n" { count "@" offset "," | count ":" bytes } checksum ";"
package enum FossilDelta {
    /// Larger documents are not compared, which bounds the time for one.
    package static let maxBytes = 256 << 10

    private static let digits = Array("0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ_abcdefghijklmnopqrstuvwxyz~".utf8)
    /// The shortest match that is looked for.
    private static let block = 16

    /// Returns nil unless the delta is smaller than the target. If the target is UTF-8, so is the delta.
    package static func make(from base: ArraySlice<UInt8>, to target: ArraySlice<UInt8>) -> [UInt8]? {
        guard min(base.count, target.count) >= block, max(base.count, target.count) <= maxBytes else { return nil }
        let delta = base.withUnsafeBytes { old in target.withUnsafeBytes { new in encode(old, new) } }
        return delta.count < target.count ? delta : nil
    }

    /// Takes linear time: each position has two candidates, and a comparison either ends within a block, or moves past
    /// what it has compared.
    private static func encode(_ base: UnsafeRawBufferPointer, _ target: UnsafeRawBufferPointer) -> [UInt8] {
        let bits = Int.bitWidth - (base.count / block).leadingZeroBitCount + 1
        var blocks = [Int32](repeating: 0, count: 1 << bits)
        // Of equal blocks, the first one wins, because its match can be the longest.
        for index in (0..<(base.count / block)).reversed() {
            blocks[hash(base, at: index * block, bits: bits)] = Int32(index * block)
        }
        var out: [UInt8] = []
        append(target.count, "\n", to: &out)
        // `shift` leads from the target to the base in the last copy. It still holds after a change in place.
        var (position, written, shift) = (0, 0, 0)
        while position + block <= target.count {
            let similar = Int(blocks[hash(target, at: position, bits: bits)])
            let inPlace = commonLength(base, position + shift, target, position)
            let moved = similar == position + shift ? 0 : commonLength(base, similar, target, position)
            guard max(inPlace, moved) >= block else {
                position += 1
                continue
            }
            if moved > inPlace { shift = similar - position }
            var (start, end) = (position, position + max(inPlace, moved))
            while start > written, start + shift > 0, base[start + shift - 1] == target[start - 1] { start -= 1 }
            // JSON clients get the delta as a string, so the bytes between two copies must be whole characters.
            for _ in 0..<3 {
                if continuesCharacter(target, at: start) { start += 1 }
                if continuesCharacter(target, at: end) { end -= 1 }
            }
            insert(target[written..<start], into: &out)
            append(end - start, "@", to: &out)
            append(start + shift, ",", to: &out)
            position = end
            written = end
        }
        insert(target[written..<target.count], into: &out)
        append(checksum(target), ";", to: &out)
        return out
    }

    private static func hash(_ bytes: UnsafeRawBufferPointer, at position: Int, bits: Int) -> Int {
        let first = bytes.loadUnaligned(fromByteOffset: position, as: UInt64.self)
        let second = bytes.loadUnaligned(fromByteOffset: position + 8, as: UInt64.self)
        let factor: UInt64 = 0x9e37_79b9_7f4a_7c15
        let mixed: UInt64 = first &* factor
        let folded: UInt64 = mixed ^ (mixed >> 32) ^ second
        return Int((folded &* factor) >> UInt64(64 - bits))
    }

    private static func commonLength(
        _ base: UnsafeRawBufferPointer,
        _ source: Int,
        _ target: UnsafeRawBufferPointer,
        _ position: Int
    ) -> Int {
        let limit = min(base.count - source, target.count - position)
        var length = 0
        while length < limit, base[source + length] == target[position + length] { length += 1 }
        return length
    }

    private static func continuesCharacter(_ bytes: UnsafeRawBufferPointer, at position: Int) -> Bool {
        position < bytes.count && bytes[position] & 0xC0 == 0x80
    }

    private static func insert(_ bytes: Slice<UnsafeRawBufferPointer>, into out: inout [UInt8]) {
        guard !bytes.isEmpty else { return }
        append(bytes.count, ":", to: &out)
        out.append(contentsOf: UnsafeRawBufferPointer(rebasing: bytes))
    }

    private static func append(_ number: Int, _ mark: Unicode.Scalar, to out: inout [UInt8]) {
        var shift = 0
        while (number >> shift) >= 64 { shift += 6 }
        for place in stride(from: shift, through: 0, by: -6) { out.append(digits[(number >> place) & 63]) }
        out.append(UInt8(ascii: mark))
    }

    /// The sum of the big-endian words, of which the last one is padded with zeros.
    private static func checksum(_ bytes: UnsafeRawBufferPointer) -> Int {
        var sum: UInt32 = 0
        for index in 0..<bytes.count {
            let place = UInt32(24 - 8 * (index & 3))
            sum &+= UInt32(bytes[index]) &<< place
        }
        return Int(sum)
    }

    /// Returns the target, or nil if the delta is malformed or was made from another base.
    package static func apply(_ delta: [UInt8], to base: [UInt8]) -> [UInt8]? {
        var rest = delta[...]
        guard let header = takeNumber(&rest), header.mark == "\n" else { return nil }
        var out: [UInt8] = []
        while out.count <= header.value, let (count, mark) = takeNumber(&rest) {
            switch mark {
            case "@":
                guard let start = takeNumber(&rest), start.mark == ",", start.value + count <= base.count else {
                    return nil
                }
                out += base[start.value..<(start.value + count)]
            case ":":
                out += rest.prefix(count)
                rest = rest.dropFirst(count)
            default:
                let sum = out.withUnsafeBytes { checksum($0) }
                return mark == ";" && rest.isEmpty && out.count == header.value && count == sum ? out : nil
            }
        }
        return nil
    }

    private static func takeNumber(_ rest: inout ArraySlice<UInt8>) -> (value: Int, mark: Unicode.Scalar)? {
        var value = 0
        while value <= Int(UInt32.max), let byte = rest.popFirst() {
            guard let digit = digits.firstIndex(of: byte) else { return (value, Unicode.Scalar(byte)) }
            value = value * 64 + digit
        }
        return nil
    }
}
