import Primitives

/// A hash of a JSON value that ignores how it is spelled: whitespace, escapes, the notation of numbers, the order of
/// members, and all but the last of the members with one name.
///
/// The PostgreSQL outbox uses it to recognize published rows after their `payload` column has been converted to
/// `jsonb`, which can change the spelling.
///
/// Fingerprints are stored in the replicated log (`OutboxCreation.fingerprint`), so the algorithm must never change.
package enum JSONFingerprint {
    /// The deepest nesting that is accepted. It leaves room for a message of the maximum depth, and for the API call
    /// that wraps the message in an outbox row.
    private static let depthLimit = 2 * JSONScanner.maximumDepth

    /// Returns the fingerprint of the JSON value at the start of `text`, or nil if that value is malformed or nested
    /// too deeply. Any text after the value is ignored.
    package static func of(_ text: [UInt8]) -> UInt64? {
        text.withUnsafeBytes { bytes in
            var scanner = JSONScanner(bytes, depthLimit: depthLimit)
            return try? value(&scanner)
        }
    }

    private static func hash(_ bytes: some Sequence<UInt8>) -> UInt64 {
        SplitMix64.mix(bytes.reduce(0xcbf2_9ce4_8422_2325) { ($0 ^ UInt64($1)) &* 0x100_0000_01b3 })
    }

    private static func value(_ scanner: inout JSONScanner) throws(JSONError) -> UInt64 {
        switch try scanner.peek() {
        case UInt8(ascii: "{"):
            var members: [UInt64: UInt64] = [:]
            try scanner.enterObject()
            while let name = try scanner.nextMember() {
                let key = hash(scanner.text(name))
                members[key] = try value(&scanner)
            }
            return members.reduce(1) { $0 &+ SplitMix64.mix($1.key ^ SplitMix64.mix($1.value)) }
        case UInt8(ascii: "["):
            var result: UInt64 = 2
            try scanner.enterArray()
            while try scanner.nextElement() { result = SplitMix64.mix(result) ^ (try value(&scanner)) }
            return SplitMix64.mix(result)
        default:
            let scalar = try scanner.value()
            switch scalar.kind {
            case .string: return ~hash(scanner.text(scalar))
            case .number: return number(scanner.base[scalar.range])
            default: return hash(scanner.base[scalar.range])
            }
        }
    }

    /// Hashes the sign, the significant digits and the position of the decimal point.
    private static func number(_ text: Slice<UnsafeRawBufferPointer>) -> UInt64 {
        let (zero, minus) = (UInt8(ascii: "0"), UInt8(ascii: "-"))
        let mantissa = text.prefix { $0 | 0x20 != UInt8(ascii: "e") }
        let digits = mantissa.filter { $0 &- zero < 10 }
        guard let first = digits.firstIndex(where: { $0 != zero }), let last = digits.lastIndex(where: { $0 != zero })
        else { return 0 }
        let exponent = Int(String(decoding: text.dropFirst(mantissa.count + 1), as: UTF8.self)) ?? 0
        let point = (mantissa.prefix { $0 != UInt8(ascii: ".") }.count { $0 != minus } - first) &+ exponent
        return hash(digits[first...last]) &+ UInt64(truncatingIfNeeded: point &* 2) &+ (text.first == minus ? 1 : 0)
    }
}
