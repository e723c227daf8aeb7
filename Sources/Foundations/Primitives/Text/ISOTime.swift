/// Parses ISO 8601 times as programs and databases print them: `2027-01-31T09:30:00.250+02:00`, `20270131T0730Z`,
/// `2027-01-31 09:30:00 +0200`. The offset is required, because the writer's time zone is unknown.
package struct ISOTime {
    /// What a time must be, for error messages.
    package static let form = "an ISO 8601 time with Z or an offset, such as 2027-01-31T09:30:00+02:00"

    private var rest: ArraySlice<UInt8>

    /// Returns milliseconds since 1970, or nil if the text is not such a time or the day does not exist.
    package static func parse(_ text: ArraySlice<UInt8>) -> Timestamp? {
        var parser = ISOTime(rest: text)
        guard let days = parser.date(), parser.take("Tt "), let clock = parser.clock(), let offset = parser.offset(),
            // Java and JavaScript's Temporal append the zone's name.
            parser.rest.isEmpty || parser.take("[") && parser.rest.last == UInt8(ascii: "]")
        else { return nil }
        return Timestamp(exactly: days * 86_400_000 + clock - offset)
    }

    /// Returns days since 1970.
    private mutating func date() -> Int? {
        guard let year = number(1969...9999, digits: 4), let month = number(1...12, after: "-") else { return nil }
        func leapDays(through year: Int) -> Int { year / 4 - year / 100 + year / 400 }
        let february = 28 + leapDays(through: year) - leapDays(through: year - 1)
        let lengths = [31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31]
        guard let day = number(1...lengths[month - 1], after: "-") else { return nil }
        let newYear = (year - 1970) * 365 + leapDays(through: year - 1) - leapDays(through: 1969)
        return lengths.prefix(month - 1).reduce(newYear, +) + day - 1
    }

    /// Returns milliseconds since midnight.
    private mutating func clock() -> Int? {
        guard let hour = number(0...23), let minute = number(0...59, after: ":") else { return nil }
        var time = (hour * 60 + minute) * 60_000
        guard let second = number(0...60, after: ":") else { return time }
        time += second * 1000
        guard take(".,") else { return time }
        var weight = 1000
        while let digit = number(0...9, digits: 1) {
            weight /= 10
            time += digit * weight
        }
        return weight < 1000 ? time : nil
    }

    /// Returns milliseconds ahead of UTC.
    private mutating func offset() -> Int? {
        _ = take(" ")
        if take("Zz") { return 0 }
        if rest.elementsEqual("UTC".utf8) {
            rest = []
            return 0
        }
        let sign = rest.first == UInt8(ascii: "-") ? -1 : 1
        guard take("+-"), let hours = number(0...23) else { return nil }
        let minutes = number(0...59, after: ":") ?? 0
        return sign * (hours * 60 + minutes) * 60_000
    }

    /// Consumes the next byte if it is one of `characters`.
    private mutating func take(_ characters: String) -> Bool {
        guard let next = rest.first, characters.utf8.contains(next) else { return false }
        rest.removeFirst()
        return true
    }

    /// Consumes an optional separator and a number, or nothing.
    private mutating func number(_ range: ClosedRange<Int>, digits: Int = 2, after separator: String = "") -> Int? {
        var ahead = self
        _ = ahead.take(separator)
        let values = ahead.rest.prefix(digits).map { Int($0 &- UInt8(ascii: "0")) }
        let number = values.reduce(0) { $0 * 10 + $1 }
        guard values.count(where: { $0 < 10 }) == digits, range.contains(number) else { return nil }
        rest = ahead.rest.dropFirst(digits)
        return number
    }
}
