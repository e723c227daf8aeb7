import Primitives

/// The date in HTTP's format, always in GMT (RFC 9110, 5.6.7): `Sun, 06 Nov 1994 08:49:37 GMT`. The text is only
/// created once a second.
package struct HTTPDate: Sendable {
    private var second = UInt64.max
    private var current = ""
    private var field: [UInt8] = []

    package init() {}

    /// `seconds` since 1970.
    package mutating func text(at seconds: UInt64) -> String {
        if seconds != second { move(to: seconds) }
        return current
    }

    /// Writes the line of a response that has the date.
    package mutating func writeField(at seconds: UInt64, to out: inout ByteWriter) {
        if seconds != second { move(to: seconds) }
        out.writeRaw(field)
    }

    @inline(never)
    private mutating func move(to seconds: UInt64) {
        second = seconds
        current = HTTPDate.text(seconds: seconds)
        field = Array("Date: \(current)\r\n".utf8)
    }

    private static let weekdays = ["Thu", "Fri", "Sat", "Sun", "Mon", "Tue", "Wed"]
    private static let months = [
        "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
    ]

    static func text(seconds: UInt64) -> String {
        let days = Int(seconds / 86400)
        let time = Int(seconds % 86400)
        let date = date(days: days)
        return "\(weekdays[days % 7]), \(pair(date.day)) \(months[date.month - 1]) \(date.year) "
            + "\(pair(time / 3600)):\(pair(time / 60 % 60)):\(pair(time % 60)) GMT"
    }

    /// Such as `1994-11-06T08:49:37.000Z`.
    package static func rfc3339(milliseconds: UInt64) -> String {
        let date = date(days: Int(milliseconds / 86_400_000))
        let time = Int(milliseconds / 1000 % 86400)
        let clock = [time / 3600, time / 60 % 60, time % 60].map(pair).joined(separator: ":")
        let fraction = String(1000 + milliseconds % 1000).dropFirst()
        return "\(date.year)-\(pair(date.month))-\(pair(date.day))T\(clock).\(fraction)Z"
    }

    private static func pair(_ number: Int) -> String { number < 10 ? "0\(number)" : "\(number)" }

    /// Returns the Gregorian date `days` after 1 January 1970. Years start in March, so that the leap day is the last
    /// day of the year, and the lengths of the months repeat every five months (153 days).
    private static func date(days: Int) -> (year: Int, month: Int, day: Int) {
        // 1970 begins 719,468 days after 1 March of the year 0. 400 years have 146,097 days.
        let shifted = days + 719_468
        let era = shifted / 146_097
        let dayOfEra = shifted % 146_097
        let yearOfEra = (dayOfEra - dayOfEra / 1460 + dayOfEra / 36524 - dayOfEra / 146_096) / 365
        let dayOfYear = dayOfEra - (365 * yearOfEra + yearOfEra / 4 - yearOfEra / 100)
        let shiftedMonth = (5 * dayOfYear + 2) / 153
        let month = shiftedMonth < 10 ? shiftedMonth + 3 : shiftedMonth - 9
        return (era * 400 + yearOfEra + (month <= 2 ? 1 : 0), month, dayOfYear - (153 * shiftedMonth + 2) / 5 + 1)
    }
}
