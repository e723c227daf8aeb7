/// Lua's patterns (manual 5.4.1) on bytes. Every step counts as an instruction, because patterns may try the same bytes
/// again and again.
struct PatternMatcher {
    struct Capture {
        var start: Int
        var length: Int

        static let isOpen = -1
        /// `()`, whose value is the position.
        static let isPosition = -2
    }

    static let capturesMax = 32
    /// The maximum recursion depth of a match, which consumes the thread's stack.
    private static let depthMax = 200

    private let call: LuaCall
    let source: UnsafeBufferPointer<UInt8>
    private let pattern: UnsafeBufferPointer<UInt8>
    /// Shared by all calls of an interpreter: nobody reads them after a function of the script was called.
    private let captures: UnsafeMutablePointer<Capture>
    private(set) var captureCount = 0
    private var depth = 0

    init(_ call: LuaCall, source: LuaString, pattern: UnsafeBufferPointer<UInt8>) {
        self.call = call
        self.source = source.buffer
        self.pattern = pattern
        captures = call.machine.state.pointee.captures
    }

    /// Returns the end of a match that begins at `start`, or nil.
    mutating func match(at start: Int) throws(LuaError) -> Int? {
        captureCount = 0
        depth = 0
        return try match(start, 0)
    }

    // MARK: Items of the pattern

    private mutating func match(_ start: Int, _ first: Int) throws(LuaError) -> Int? {
        depth += 1
        defer { depth -= 1 }
        if depth > PatternMatcher.depthMax { throw call.error("pattern too complex") }
        var (position, item) = (start, first)
        while item < pattern.count {
            try call.charge(1)
            switch UnicodeScalar(pattern[item]) {
            case "(":
                let isPosition = item + 1 < pattern.count && pattern[item + 1] == UInt8(ascii: ")")
                return try isPosition
                    ? open(position, item + 2, Capture.isPosition) : open(position, item + 1, Capture.isOpen)
            case ")": return try close(position, item + 1)
            case "$" where item + 1 == pattern.count: return position == source.count ? position : nil
            case "%" where item + 1 < pattern.count:
                let next = pattern[item + 1]
                if next == UInt8(ascii: "b") {
                    guard let end = try balanced(position, item + 2) else { return nil }
                    position = end
                    item = item + 4
                    continue
                }
                if next == UInt8(ascii: "f") {
                    guard let behind = try frontier(position, item + 2) else { return nil }
                    item = behind
                    continue
                }
                if Lexer.isDigit(next) {
                    guard let end = try backReference(position, next) else { return nil }
                    position = end
                    item = item + 2
                    continue
                }
            default: break
            }
            let end = try endOfClass(item)
            let suffix = end < pattern.count ? pattern[end] : 0
            switch UnicodeScalar(suffix) {
            case "?":
                if matches(position, item, end), let found = try match(position + 1, end + 1) { return found }
                item = end + 1
            case "*": return try longest(position, item, end, atLeast: 0)
            case "+": return try longest(position, item, end, atLeast: 1)
            case "-": return try shortest(position, item, end)
            default:
                guard matches(position, item, end) else { return nil }
                position = position + 1
                item = end
            }
        }
        return position
    }

    private mutating func longest(_ start: Int, _ item: Int, _ end: Int, atLeast: Int) throws(LuaError) -> Int? {
        var count = 0
        while matches(start + count, item, end) { count += 1 }
        try call.charge(count)
        while count >= atLeast {
            if let found = try match(start + count, end + 1) { return found }
            count -= 1
        }
        return nil
    }

    private mutating func shortest(_ start: Int, _ item: Int, _ end: Int) throws(LuaError) -> Int? {
        var position = start
        while true {
            if let found = try match(position, end + 1) { return found }
            guard matches(position, item, end) else { return nil }
            position += 1
        }
    }

    private func balanced(_ start: Int, _ item: Int) throws(LuaError) -> Int? {
        guard item + 1 < pattern.count else { throw call.error("unbalanced pattern") }
        let (opening, closing) = (pattern[item], pattern[item + 1])
        guard start < source.count, source[start] == opening else { return nil }
        var level = 1
        for position in start + 1..<source.count {
            if source[position] == closing {
                level -= 1
                if level == 0 {
                    try call.charge(position - start)
                    return position + 1
                }
            } else if source[position] == opening {
                level += 1
            }
        }
        try call.charge(source.count - start)
        return nil
    }

    /// `%f[set]`: an empty match where the set begins to match. Returns the position after the set.
    private func frontier(_ position: Int, _ item: Int) throws(LuaError) -> Int? {
        guard item < pattern.count, pattern[item] == UInt8(ascii: "[") else {
            throw call.error("missing '[' after '%f' in pattern")
        }
        let end = try endOfClass(item)
        let before = position == 0 ? 0 : source[position - 1]
        let after = position < source.count ? source[position] : 0
        return !isInSet(before, item, end) && isInSet(after, item, end) ? end : nil
    }

    // MARK: Captures

    private mutating func open(_ position: Int, _ item: Int, _ length: Int) throws(LuaError) -> Int? {
        guard captureCount < PatternMatcher.capturesMax else { throw call.error("too many captures") }
        captures[captureCount] = Capture(start: position, length: length)
        captureCount += 1
        let found = try match(position, item)
        if found == nil { captureCount -= 1 }
        return found
    }

    private mutating func close(_ position: Int, _ item: Int) throws(LuaError) -> Int? {
        var index = captureCount - 1
        while index >= 0, captures[index].length != Capture.isOpen { index -= 1 }
        guard index >= 0 else { throw call.error("invalid pattern capture") }
        captures[index].length = position - captures[index].start
        let found = try match(position, item)
        if found == nil { captures[index].length = Capture.isOpen }
        return found
    }

    private func backReference(_ position: Int, _ digit: UInt8) throws(LuaError) -> Int? {
        let index = Int(digit) - 49
        guard index >= 0, index < captureCount, captures[index].length != Capture.isOpen else {
            throw call.error("invalid capture index")
        }
        let capture = captures[index]
        guard capture.length >= 0 else { return nil }
        guard source.count - position >= capture.length else { return nil }
        try call.charge(capture.length / 8)
        for offset in 0..<capture.length where source[capture.start + offset] != source[position + offset] {
            return nil
        }
        return position + capture.length
    }

    /// Returns a capture, or the whole match if the pattern has none.
    func capture(_ index: Int, _ match: Range<Int>) throws(LuaError) -> LuaValue {
        guard index < captureCount else {
            guard index == 0 else { throw call.error("invalid capture index") }
            return try call.string(UnsafeBufferPointer(rebasing: source[match]))
        }
        let capture = captures[index]
        if capture.length == Capture.isPosition { return LuaValue(capture.start + 1) }
        guard capture.length != Capture.isOpen else { throw call.error("unfinished capture") }
        return try call.string(UnsafeBufferPointer(rebasing: source[capture.start..<capture.start + capture.length]))
    }

    /// Returns all captures as results or arguments. Without any, that is the whole match, or nothing.
    func pushCaptures(_ match: Range<Int>?) throws(LuaError) {
        let count = captureCount == 0 && match != nil ? 1 : captureCount
        for index in 0..<count { call.return(try capture(index, match ?? 0..<0)) }
    }

    // MARK: Classes

    /// Returns the position after a single character, a class such as `%a`, or a set.
    private func endOfClass(_ item: Int) throws(LuaError) -> Int {
        if pattern[item] == UInt8(ascii: "%") {
            guard item + 1 < pattern.count else { throw call.error("malformed pattern (ends with '%')") }
            return item + 2
        }
        guard pattern[item] == UInt8(ascii: "[") else { return item + 1 }
        var place = item + 1
        if place < pattern.count, pattern[place] == UInt8(ascii: "^") { place += 1 }
        // The first character of a set may be the closing bracket.
        repeat {
            guard place < pattern.count else { throw call.error("malformed pattern (missing ']')") }
            place += pattern[place] == UInt8(ascii: "%") && place + 1 < pattern.count ? 2 : 1
        } while place >= pattern.count || pattern[place] != UInt8(ascii: "]")
        return place + 1
    }

    @inline(__always)
    private func matches(_ position: Int, _ item: Int, _ end: Int) -> Bool {
        guard position < source.count else { return false }
        let byte = source[position]
        switch UnicodeScalar(pattern[item]) {
        case ".": return true
        case "%": return PatternMatcher.isInClass(byte, pattern[item + 1])
        case "[": return isInSet(byte, item, end)
        default: return pattern[item] == byte
        }
    }

    /// The set goes from its opening bracket at `first` to the position after the closing one.
    private func isInSet(_ byte: UInt8, _ first: Int, _ end: Int) -> Bool {
        var place = first + 1
        let isInverted = pattern[place] == UInt8(ascii: "^")
        if isInverted { place += 1 }
        let last = end - 1
        while place < last {
            if pattern[place] == UInt8(ascii: "%") {
                if PatternMatcher.isInClass(byte, pattern[place + 1]) { return !isInverted }
                place += 2
            } else if place + 2 < last, pattern[place + 1] == UInt8(ascii: "-") {
                if pattern[place] <= byte, byte <= pattern[place + 2] { return !isInverted }
                place += 3
            } else {
                if pattern[place] == byte { return !isInverted }
                place += 1
            }
        }
        return isInverted
    }

    /// The classes of C's standard locale. A capital letter means all other characters.
    private static func isInClass(_ byte: UInt8, _ name: UInt8) -> Bool {
        let isLetter = byte | 32 >= 97 && byte | 32 <= 122
        let isDigit = byte >= 48 && byte <= 57
        let result: Bool
        switch UnicodeScalar(name | 32) {
        case "a": result = isLetter
        case "c": result = byte < 32 || byte == 127
        case "d": result = isDigit
        case "l": result = byte >= 97 && byte <= 122
        case "p": result = byte > 32 && byte < 127 && !isLetter && !isDigit
        case "s": result = NumberText.isBlank(byte)
        case "u": result = byte >= 65 && byte <= 90
        case "w": result = isLetter || isDigit
        case "x": result = isDigit || (byte | 32 >= 97 && byte | 32 <= 102)
        case "z": result = byte == 0
        default: return name == byte
        }
        let isInverted = name & 32 == 0
        return result != isInverted
    }
}
