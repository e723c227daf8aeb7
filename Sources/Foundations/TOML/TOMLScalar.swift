/// Parses unquoted values: booleans, numbers, dates and times.
enum TOMLScalar {
    struct Refusal: Error { let reason: String }

    static func read(_ word: ArraySlice<UInt8>) throws(Refusal) -> TOMLNode {
        if word.isEmpty { throw Refusal(reason: "a value is missing here") }
        if word.elementsEqual("true".utf8) { return .boolean(true) }
        if word.elementsEqual("false".utf8) { return .boolean(false) }
        if let number = try number(word) { return number }
        if isDateOrTime(word) { return .dateTime(String(decoding: word, as: UTF8.self)) }
        throw Refusal(reason: advice(word))
    }

    /// Suggests how to write the intended value. Never quotes it, because it could be a secret.
    private static func advice(_ word: ArraySlice<UInt8>) -> String {
        let start = String(decoding: word.prefix(6), as: UTF8.self).lowercased()
        if ["true", "false", "yes", "no", "on", "off"].contains(start) {
            return "write true or false, in lower case"
        }
        if let first = start.unicodeScalars.first, "“”„‟‘’‚‛«»".unicodeScalars.contains(first) {
            return "these are typographic quotes: write \" instead"
        }
        return "strings need double quotes around them, and so do numbers with a unit, such as \"5s\""
    }

    // MARK: Numbers

    static func isDigit(_ byte: UInt8) -> Bool { byte >= UInt8(ascii: "0") && byte <= UInt8(ascii: "9") }

    static func digit(_ byte: UInt8, radix: Int) -> Int? {
        let value =
            isDigit(byte)
            ? Int(byte) - 0x30
            : byte | 0x20 >= UInt8(ascii: "a") ? Int(byte | 0x20) - Int(UInt8(ascii: "a")) + 10 : radix
        return value < radix ? value : nil
    }

    private static let radixes: [(prefix: String, radix: Int)] = [("0x", 16), ("0o", 8), ("0b", 2)]

    /// Nil if this is not a number.
    private static func number(_ word: ArraySlice<UInt8>) throws(Refusal) -> TOMLNode? {
        var rest = word
        for (prefix, radix) in radixes where word.starts(with: prefix.utf8) {
            rest = word.dropFirst(2)
            guard takeDigits(&rest, radix: radix), rest.isEmpty else { return nil }
            return try integer(word.dropFirst(2), radix: radix)
        }
        _ = take("+", &rest) || take("-", &rest)
        if rest.elementsEqual("inf".utf8) { return .float(word.first == UInt8(ascii: "-") ? -.infinity : .infinity) }
        if rest.elementsEqual("nan".utf8) { return .float(.nan) }
        let whole = rest
        guard takeDigits(&rest) else { return nil }
        let hasZero = whole.first == UInt8(ascii: "0") && rest.startIndex - whole.startIndex > 1
        let isInteger = rest.isEmpty
        if take(".", &rest), !takeDigits(&rest) { return nil }
        if take("e", &rest) || take("E", &rest) {
            _ = take("+", &rest) || take("-", &rest)
            guard takeDigits(&rest) else { return nil }
        }
        guard rest.isEmpty else { return nil }
        if hasZero { throw Refusal(reason: "numbers have no leading zeros; strings need double quotes around them") }
        if isInteger { return try integer(word, radix: 10) }
        return Double(withoutUnderscores(word)).map(TOMLNode.float)
    }

    private static func integer(_ word: ArraySlice<UInt8>, radix: Int) throws(Refusal) -> TOMLNode {
        guard let number = Int(withoutUnderscores(word), radix: radix) else {
            throw Refusal(reason: "this number is too large")
        }
        return .integer(number)
    }

    private static func withoutUnderscores(_ word: ArraySlice<UInt8>) -> String {
        String(decoding: word.filter { $0 != UInt8(ascii: "_") }, as: UTF8.self)
    }

    /// Consumes digits, which may have single underscores between them. Returns whether there were any.
    private static func takeDigits(_ rest: inout ArraySlice<UInt8>, radix: Int = 10) -> Bool {
        var endsWithDigit = false
        while let byte = rest.first {
            if digit(byte, radix: radix) != nil {
                endsWithDigit = true
            } else if byte == UInt8(ascii: "_"), endsWithDigit {
                endsWithDigit = false
            } else {
                break
            }
            rest = rest.dropFirst()
        }
        return endsWithDigit
    }

    private static func take(_ character: Unicode.Scalar, _ rest: inout ArraySlice<UInt8>) -> Bool {
        guard rest.first == UInt8(ascii: character) else { return false }
        rest = rest.dropFirst()
        return true
    }

    // MARK: Dates and times

    /// `2026-12-24`.
    static func isDate(_ word: ArraySlice<UInt8>) -> Bool {
        guard let numbers = numbers(word, "0000-00-00") else { return false }
        let (year, month, day) = (numbers[0] * 100 + numbers[1], numbers[2], numbers[3])
        let isLeap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0)
        let days = month == 2 ? (isLeap ? 29 : 28) : [4, 6, 9, 11].contains(month) ? 30 : 31
        return (1...12).contains(month) && (1...days).contains(day)
    }

    /// `2026-12-24`, `18:00:00.5`, or both with `T` or a space between them, and `Z` or an offset such as `+01:00`.
    private static func isDateOrTime(_ word: ArraySlice<UInt8>) -> Bool {
        guard isDate(word.prefix(10)) else { return isTime(word) }
        var rest = word.dropFirst(10)
        if rest.isEmpty { return true }
        guard take("T", &rest) || take("t", &rest) || take(" ", &rest) else { return false }
        if let last = rest.last, last | 0x20 == UInt8(ascii: "z") { return isTime(rest.dropLast()) }
        let offset = rest.suffix(6)
        if let sign = offset.first, "+-".utf8.contains(sign) {
            return isTime(rest.dropLast(6)) && isClock(numbers(offset.dropFirst(), "00:00"))
        }
        return isTime(rest)
    }

    private static func isTime(_ word: ArraySlice<UInt8>) -> Bool {
        guard isClock(numbers(word.prefix(8), "00:00:00")) else { return false }
        var rest = word.dropFirst(8)
        return rest.isEmpty || take(".", &rest) && !rest.isEmpty && rest.allSatisfy(isDigit)
    }

    private static func isClock(_ numbers: [Int]?) -> Bool {
        guard let numbers else { return false }
        return numbers[0] < 24 && numbers.dropFirst().allSatisfy { $0 < 60 }
    }

    /// The pairs of digits in a word of this form, in which `0` stands for any digit. Nil if it has another form.
    private static func numbers(_ word: ArraySlice<UInt8>, _ form: String) -> [Int]? {
        guard word.count == form.utf8.count else { return nil }
        var digits: [Int] = []
        for (byte, expected) in zip(word, form.utf8) {
            if expected == UInt8(ascii: "0"), isDigit(byte) {
                digits.append(Int(byte) - 0x30)
            } else if byte != expected || isDigit(expected) {
                return nil
            }
        }
        return stride(from: 0, to: digits.count - 1, by: 2).map { digits[$0] * 10 + digits[$0 + 1] }
    }
}
