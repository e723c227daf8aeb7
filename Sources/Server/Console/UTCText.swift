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

    /// Returns nil if the text is not a time in UTC. Seconds may be left out.
    package static func parse(_ text: String) -> Timestamp? {
        let halves = text.split(separator: "T", omittingEmptySubsequences: false)
        guard halves.count == 2, halves[1].hasSuffix("Z") else { return nil }
        let date = halves[0].split(separator: "-", omittingEmptySubsequences: false).map { Int32($0) }
        let clock = halves[1].dropLast().split(separator: ":", omittingEmptySubsequences: false).map {
            Int32($0)
        }
        guard date.count == 3, (2...3).contains(clock.count), let year = date[0], let month = date[1],
            let day = date[2], let hour = clock[0], let minute = clock[1],
            let second = clock.count == 3 ? clock[2] : 0, (1970...9999).contains(year),
            (1...12).contains(month),
            (1...31).contains(day), (0...23).contains(hour), (0...59).contains(minute),
            (0...60).contains(second)
        else { return nil }
        var parts = tm()
        (parts.tm_year, parts.tm_mon, parts.tm_mday) = (year - 1900, month - 1, day)
        (parts.tm_hour, parts.tm_min, parts.tm_sec) = (hour, minute, second)
        return Timestamp(timegm(&parts)) * 1000
    }
}
