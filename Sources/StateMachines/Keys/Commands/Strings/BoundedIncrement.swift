import Primitives

/// The options and the arithmetic of INCREX. Source: https://redis.io/docs/latest/commands/increx/
struct BoundedIncrement {
    struct Outcome {
        let value: [UInt8]
        /// What was added. Nil if the sum is out of bounds, and the key stays as it is.
        let applied: [UInt8]?
    }

    private(set) var isDecimal = false
    private(set) var expiry = ExpiryOption.unspecified
    /// ENX: a key that has a deadline keeps it.
    private(set) var keepsDeadline = false
    private var saturates = false
    private var amount: [UInt8]?
    private var lower: [UInt8]?
    private var upper: [UInt8]?

    static let zero = [UInt8(ascii: "0")]
    private static let emptyRange = CommandError.message("ERR LBOUND can't be greater than UBOUND")

    init(_ call: Call) throws(CommandError) {
        var index = 2
        func next() throws(CommandError) -> [UInt8] {
            index += 1
            guard index < call.count else { throw .syntax }
            return call[index].owned
        }
        while index < call.count {
            if amount == nil, call.isWord(index, "byint") || call.isWord(index, "byfloat") {
                isDecimal = call.isWord(index, "byfloat")
                amount = try next()
            } else if lower == nil, call.isWord(index, "lbound") {
                lower = try next()
            } else if upper == nil, call.isWord(index, "ubound") {
                upper = try next()
            } else if !saturates, call.isWord(index, "saturate") {
                saturates = true
            } else if !keepsDeadline, call.isWord(index, "enx") {
                keepsDeadline = true
            } else {
                guard expiry == .unspecified else { throw .syntax }
                try expiry.read(call, &index, or: .persist)
            }
            index += 1
        }
        if keepsDeadline, expiry == .persist { throw .syntax }
        if keepsDeadline, expiry == .unspecified { throw .message("ERR ENX flag requires an expiration") }
    }

    func apply(to old: [UInt8]) throws(CommandError) -> Outcome {
        if isDecimal { try addDecimal(to: old) } else { try addInteger(to: old) }
    }

    private func addInteger(to text: [UInt8]) throws(CommandError) -> Outcome {
        func number(_ text: [UInt8]?, _ name: String) throws(CommandError) -> Int64? {
            guard let text else { return nil }
            guard let number = Decimal.integer(text) else {
                throw .message("ERR \(name) is not an integer or out of range")
            }
            return number
        }
        let amount = try number(amount, "Increment") ?? 1
        let lower = try number(lower, "LBOUND") ?? .min
        let upper = try number(upper, "UBOUND") ?? .max
        guard lower <= upper else { throw BoundedIncrement.emptyRange }
        guard let old = Decimal.integer(text) else { throw .notAnInteger }
        let (sum, overflow) = old.addingReportingOverflow(amount)
        let value = overflow ? (amount > 0 ? upper : lower) : min(max(sum, lower), upper)
        if overflow || value != sum, !saturates { return Outcome(value: text, applied: nil) }
        let applied = value.subtractingReportingOverflow(old)
        if applied.overflow { throw .message("ERR applied increment would overflow") }
        return Outcome(value: Decimal.bytes(of: value), applied: Decimal.bytes(of: applied.partialValue))
    }

    private func addDecimal(to text: [UInt8]) throws(CommandError) -> Outcome {
        func number(_ text: [UInt8], _ name: String) throws(CommandError) -> LongDecimal {
            guard let number = LongDecimal(text) else { throw .message("ERR \(name) is not a valid float") }
            return number
        }
        let amount = try number(amount ?? [], "Increment")
        if amount.isInfinite { throw .message("ERR BYFLOAT increment cannot be Infinity") }
        let lower = try number(lower ?? Array("-inf".utf8), "LBOUND")
        let upper = try number(upper ?? Array("inf".utf8), "UBOUND")
        guard lower <= upper else { throw BoundedIncrement.emptyRange }
        let old = try number(text, "value")
        let infinite = CommandError.message("ERR increment would produce NaN or Infinity")
        guard let sum = LongDecimal.sum(old, amount) else { throw infinite }
        if sum < lower || sum > upper, !saturates { return Outcome(value: old.text, applied: nil) }
        let value = min(max(sum, lower), upper)
        guard let applied = LongDecimal.sum(value, old.negated) else { throw infinite }
        return Outcome(value: value.text, applied: applied.text)
    }
}
