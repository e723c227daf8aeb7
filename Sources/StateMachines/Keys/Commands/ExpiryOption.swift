import Primitives

/// The unit of a time that a client gives.
enum TimeUnit {
    case seconds
    case milliseconds
}

/// A time to live or a point in time, as a client gave it.
struct ExpiryTime: Equatable {
    /// Nil if it is no integer, which is only an error once the time is needed.
    let value: Int64?
    let unit: TimeUnit
    let isAbsolute: Bool

    init(text: BorrowedBytes, unit: TimeUnit, isAbsolute: Bool) {
        (value, self.unit, self.isAbsolute) = (Decimal.integer(text), unit, isAbsolute)
    }

    /// Returns the deadline of a key in milliseconds since 1970. The time must be above 0.
    func keyDeadline(_ now: Int64, _ command: String) throws(CommandError) -> Int64 {
        try deadline(now, command, least: 1, latest: .max)
    }

    /// Returns the deadline of a hash field in milliseconds since 1970. The time may be 0. Valkey accepts later
    /// times than Redis 7.4 does, and those become the latest that can be stored, in the year 4199.
    func fieldDeadline(_ now: Int64, _ command: String, level: UInt16) throws(CommandError) -> Int64 {
        let latest = level >= FeatureLevel.redis8Commands ? .max : Deadlines.latest
        return min(try deadline(now, command, least: 0, latest: latest), Deadlines.latest)
    }

    private func deadline(_ now: Int64, _ command: String, least: Int64, latest: Int64) throws(CommandError) -> Int64 {
        guard let value else { throw .notAnInteger }
        let (time, overflow) = value.multipliedReportingOverflow(by: unit == .seconds ? 1000 : 1)
        let (deadline, carry) = time.addingReportingOverflow(isAbsolute ? 0 : now)
        guard value >= least, !overflow, !carry, deadline <= latest else {
            throw .message("ERR invalid expire time in '\(command)' command")
        }
        return deadline
    }
}

/// The options EX, PX, EXAT, PXAT, KEEPTTL and PERSIST, which exclude each other.
enum ExpiryOption: Equatable {
    case unspecified
    case keep
    case persist
    case time(ExpiryTime)

    var time: ExpiryTime? { if case .time(let time) = self { time } else { nil } }

    /// Reads the option at `index`, and leaves `index` at its last argument. The same option may be repeated, as in
    /// Redis.
    ///
    /// - Parameter alternative: `.keep` or `.persist`, whichever the command accepts instead of a time.
    mutating func read(_ call: Call, _ index: inout Int, or alternative: ExpiryOption) throws(CommandError) {
        let isSeconds = call.isWord(index, "ex") || call.isWord(index, "exat")
        guard isSeconds || call.isWord(index, "px") || call.isWord(index, "pxat") else {
            guard time == nil, call.isWord(index, alternative == .keep ? "keepttl" : "persist") else { throw .syntax }
            self = alternative
            return
        }
        let (unit, isAbsolute) = (isSeconds ? TimeUnit.seconds : .milliseconds, call[index].count == 4)
        index += 1
        guard index < call.count, self == .unspecified || time?.unit == unit && time?.isAbsolute == isAbsolute else {
            throw .syntax
        }
        self = .time(ExpiryTime(text: call[index], unit: unit, isAbsolute: isAbsolute))
    }
}
