import Primitives

/// A range of scores, such as `5 (7` or `-inf +inf`. A bound with a parenthesis is not included.
struct ScoreRange {
    private var min: Double
    private var max: Double
    private var excludesMin: Bool
    private var excludesMax: Bool

    init(_ min: BorrowedBytes, _ max: BorrowedBytes) throws(CommandError) {
        (self.min, excludesMin) = try ScoreRange.bound(min)
        (self.max, excludesMax) = try ScoreRange.bound(max)
    }

    /// Parses a bound like strtod, because Redis does not check more here: leading whitespace and numbers out of range
    /// are accepted, and an empty string is 0.
    private static func bound(_ text: BorrowedBytes) throws(CommandError) -> (Double, Bool) {
        let excludes = text.first == UInt8(ascii: "(")
        let number = text.dropFirst(excludes ? 1 : 0)
        if number.isEmpty { return (0, excludes) }
        if let value = Decimal.double(BorrowedBytes(rebasing: number)), value != 0 { return (value, excludes) }
        let trimmed = number.drop { $0 == 32 || ($0 >= 9 && $0 <= 13) }
        guard trimmed.count <= 512, let value = Double(String(decoding: trimmed, as: UTF8.self)), !value.isNaN else {
            throw .message("ERR min or max is not a float")
        }
        return (value, excludes)
    }

    func ranks(in rows: SortedSetValue) -> Range<Int> {
        let low = rows.rank { score, _ in excludesMin ? score <= min : score < min }
        let high = rows.rank { score, _ in excludesMax ? score < max : score <= max }
        return low..<Swift.max(low, high)
    }
}

/// A range of members that have the same score, such as `[a (c` or `- +`.
struct LexRange {
    private enum Bound {
        case first
        case last
        case including([UInt8])
        case excluding([UInt8])
    }

    private var min: Bound
    private var max: Bound

    init(_ min: BorrowedBytes, _ max: BorrowedBytes) throws(CommandError) {
        self.min = try LexRange.bound(min)
        self.max = try LexRange.bound(max)
    }

    private static func bound(_ text: BorrowedBytes) throws(CommandError) -> Bound {
        switch text.first {
        case UInt8(ascii: "-") where text.count == 1: return .first
        case UInt8(ascii: "+") where text.count == 1: return .last
        case UInt8(ascii: "["): return .including(Array(text.dropFirst()))
        case UInt8(ascii: "("): return .excluding(Array(text.dropFirst()))
        default: throw .message("ERR min or max not valid string range item")
        }
    }

    func ranks(in rows: SortedSetValue) -> Range<Int> {
        let low =
            switch min {
            case .first: 0
            case .last: rows.count
            case .including(let text): rows.count(below: text)
            case .excluding(let text): rows.count(upTo: text)
            }
        let high =
            switch max {
            case .first: 0
            case .last: rows.count
            case .including(let text): rows.count(upTo: text)
            case .excluding(let text): rows.count(below: text)
            }
        return low..<Swift.max(low, high)
    }
}

extension SortedSetValue {
    fileprivate func count(below text: [UInt8]) -> Int {
        text.withUnsafeBufferPointer { text in lexRank { $0.precedes(text) } }
    }

    fileprivate func count(upTo text: [UInt8]) -> Int {
        text.withUnsafeBufferPointer { text in lexRank { !text.precedes($0) } }
    }
}

/// A range of ranks, which includes both ends. Negative ranks count from the end.
struct RankRange {
    var start: Int64
    var stop: Int64

    func ranks(in rows: SortedSetValue) -> Range<Int> {
        let count = Int64(rows.count)
        let low = start < 0 ? Swift.max(0, start + count) : start
        let high = stop < 0 ? stop + count : Swift.min(stop, count - 1)
        guard low <= high, low < count else { return 0..<0 }
        return Int(low)..<(Int(high) + 1)
    }
}

/// How a command selects a part of a sorted set.
enum SortedSetRange {
    case rank(RankRange)
    case score(ScoreRange)
    case lex(LexRange)

    enum Kind {
        case rank
        case score
        case lex
    }

    init(_ kind: Kind, _ call: Call, min: Int, max: Int) throws(CommandError) {
        switch kind {
        case .rank: self = .rank(RankRange(start: try call.integer(min), stop: try call.integer(max)))
        case .score: self = .score(try ScoreRange(call[min], call[max]))
        case .lex: self = .lex(try LexRange(call[min], call[max]))
        }
    }

    func ranks(in rows: SortedSetValue) -> Range<Int> {
        switch self {
        case .rank(let range): range.ranks(in: rows)
        case .score(let range): range.ranks(in: rows)
        case .lex(let range): range.ranks(in: rows)
        }
    }
}
