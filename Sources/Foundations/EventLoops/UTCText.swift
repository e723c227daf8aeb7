import Glibc
import Primitives

/// Formats and parses times in UTC (RFC 3339).
package enum UTCText {
    /// Such as `2026-12-22T20:00:00Z`, from milliseconds since 1970.
    package static func of(_ time: Timestamp) -> String {
        var seconds = time_t(time / 1000)
        var parts = tm()
        gmtime_r(&seconds, &parts)
        var text = [CChar](repeating: 0, count: 32)
        strftime(&text, text.count, "%Y-%m-%dT%H:%M:%SZ", &parts)
        return String(decoding: text.prefix { $0 != 0 }.map(UInt8.init(bitPattern:)), as: UTF8.self)
    }

    /// Returns nil if the text is not an `ISOTime`.
    package static func parse(_ text: String) -> Timestamp? { ISOTime.parse(ArraySlice(text.utf8)) }
}
