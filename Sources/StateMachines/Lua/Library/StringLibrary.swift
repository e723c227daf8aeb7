/// `string`. Strings are bytes, and positions count from 1, or from the end if they are negative.
enum StringLibrary {
    static let module = LuaEnvironment.Module(
        "string",
        [
            "byte": byte,
            "char": char,
            "dump": { call throws(LuaError) in throw call.error("unable to dump given function") },
            "find": { call throws(LuaError) in try find(call, isFind: true) },
            "format": format,
            "gfind": matchAll,
            "gmatch": matchAll,
            "gsub": substitute,
            "len": { call throws(LuaError) in call.return(LuaValue(try call.string(0).count)) },
            "lower": { call throws(LuaError) in try map(call) { $0 >= 65 && $0 <= 90 ? $0 + 32 : $0 } },
            "match": { call throws(LuaError) in try find(call, isFind: false) },
            "rep": `repeat`,
            "reverse": reverse,
            "sub": sub,
            "upper": { call throws(LuaError) in try map(call) { $0 >= 97 && $0 <= 122 ? $0 - 32 : $0 } },
        ]
    )

    /// Returns a position from the beginning, which may be outside of the string.
    private static func position(_ position: Int, _ count: Int) -> Int {
        position >= 0 ? position : max(0, position + count + 1)
    }

    // MARK: Parts

    private static func sub(_ call: LuaCall) throws(LuaError) {
        let string = try call.string(0)
        let first = max(1, position(try call.integer(1), string.count))
        let last = min(string.count, position(try call.integer(2, default: -1), string.count))
        if first == 1, last == string.count { return call.return(LuaValue(string)) }
        let part = first <= last ? string.buffer[first - 1..<last] : string.buffer[0..<0]
        call.return(try call.string(UnsafeBufferPointer(rebasing: part)))
    }

    private static func byte(_ call: LuaCall) throws(LuaError) {
        let string = try call.string(0)
        let start = position(try call.integer(1, default: 1), string.count)
        let last = min(string.count, position(try call.integer(2, default: start), string.count))
        let first = max(1, start)
        guard first <= last else { return }
        guard last - first < 8000 else { throw call.error("string slice too long") }
        try call.charge((last - first) / 4)
        for index in first...last { call.return(LuaValue(Int(string.start[index - 1]))) }
    }

    private static func char(_ call: LuaCall) throws(LuaError) {
        var bytes: [UInt8] = []
        for index in 0..<call.count {
            guard let byte = UInt8(exactly: try call.integer(index)) else {
                throw call.argumentError(index, "invalid value")
            }
            bytes.append(byte)
        }
        call.return(try call.string(bytes))
    }

    // MARK: Changes

    /// Returns a new string of the same length.
    private static func map(_ call: LuaCall, _ change: (UInt8) -> UInt8) throws(LuaError) {
        let string = try call.string(0)
        try call.reserve(string.count)
        try call.charge(string.count / 4)
        let result = call.machine.heap.string(count: string.count)
        for index in 0..<string.count { result.start[index] = change(string.start[index]) }
        call.return(LuaValue(result))
    }

    private static func reverse(_ call: LuaCall) throws(LuaError) {
        let string = try call.string(0)
        try call.reserve(string.count)
        try call.charge(string.count / 4)
        let result = call.machine.heap.string(count: string.count)
        for index in 0..<string.count { result.start[index] = string.start[string.count - 1 - index] }
        call.return(LuaValue(result))
    }

    private static func `repeat`(_ call: LuaCall) throws(LuaError) {
        let string = try call.string(0)
        let (count, overflow) = string.count.multipliedReportingOverflow(by: max(0, try call.integer(1)))
        try call.reserve(overflow ? .max : count)
        try call.charge(count / 16)
        let result = call.machine.heap.string(count: count)
        var place = 0
        while place < count {
            (result.start + place).update(from: string.start, count: string.count)
            place += string.count
        }
        call.return(LuaValue(result))
    }

    // MARK: Patterns

    /// `find` returns where the match is, and then its captures; `match` only these.
    private static func find(_ call: LuaCall, isFind: Bool) throws(LuaError) {
        let (string, pattern) = (try call.string(0), try call.string(1).buffer)
        var start = position(try call.integer(2, default: 1), string.count) - 1
        start = min(max(0, start), string.count)
        if isFind, call[3].isTrue || !hasSpecials(pattern) {
            guard let found = try search(call, string.buffer, pattern, from: start) else { return call.return(.nil) }
            call.return(LuaValue(found + 1))
            return call.return(LuaValue(found + pattern.count))
        }
        let isAnchored = pattern.first == UInt8(ascii: "^")
        let rest = isAnchored ? UnsafeBufferPointer(rebasing: pattern.dropFirst()) : pattern
        var matcher = PatternMatcher(call, source: string, pattern: rest)
        repeat {
            if let end = try matcher.match(at: start) {
                guard isFind else { return try matcher.pushCaptures(start..<end) }
                call.return(LuaValue(start + 1))
                call.return(LuaValue(end))
                return try matcher.pushCaptures(nil)
            }
            start += 1
        } while start <= string.count && !isAnchored
        call.return(.nil)
    }

    private static func hasSpecials(_ pattern: UnsafeBufferPointer<UInt8>) -> Bool {
        for byte in pattern {
            switch UnicodeScalar(byte) {
            case "^", "$", "*", "+", "?", ".", "(", "[", "%", "-": return true
            default: continue
            }
        }
        return false
    }

    private static func search(
        _ call: LuaCall,
        _ string: UnsafeBufferPointer<UInt8>,
        _ wanted: UnsafeBufferPointer<UInt8>,
        from start: Int
    ) throws(LuaError) -> Int? {
        guard let first = wanted.first else { return start }
        var place = start
        var work = 0
        while place + wanted.count <= string.count {
            if string[place] == first {
                var count = 1
                while count < wanted.count, string[place + count] == wanted[count] { count += 1 }
                if count == wanted.count { break }
                work += count
            }
            place += 1
            if work >= 4096 {
                try call.charge(work)
                work = 0
            }
        }
        try call.charge(work + (place - start) / 4)
        return place + wanted.count <= string.count ? place : nil
    }

    /// Returns an iterator, which keeps the string, the pattern and the position in a table of its own.
    private static func matchAll(_ call: LuaCall) throws(LuaError) {
        let state = try call.table(array: 3)
        state.append(LuaValue(try call.string(0)))
        state.append(LuaValue(try call.string(1)))
        state.append(LuaValue(0))
        call.return(LuaValue(Function.native(nextMatch, keeping: LuaValue(state), in: call.machine.heap)))
    }

    private static func nextMatch(_ call: LuaCall) throws(LuaError) {
        let state = call.kept.asTable
        let string = state[1].asString
        var start = Int(state[3].asNumber)
        var matcher = PatternMatcher(call, source: string, pattern: state[2].asString.buffer)
        while start <= string.count {
            if let end = try matcher.match(at: start) {
                // After an empty match, the next one begins a byte later.
                state[3] = LuaValue(end == start ? end + 1 : end)
                return try matcher.pushCaptures(start..<end)
            }
            start += 1
        }
        state[3] = LuaValue(start)
        call.return(.nil)
    }

    // MARK: Substitution

    private static func substitute(_ call: LuaCall) throws(LuaError) {
        let (string, pattern) = (try call.string(0), try call.string(1).buffer)
        let replacement = call[2]
        switch replacement.kind {
        case .string, .table, .function: break
        case .number: _ = try call.string(2)
        default: throw call.argumentError(2, "string/function/table expected")
        }
        let limit = try call.integer(3, default: string.count + 1)
        let isAnchored = pattern.first == UInt8(ascii: "^")
        let rest = isAnchored ? UnsafeBufferPointer(rebasing: pattern.dropFirst()) : pattern
        var matcher = PatternMatcher(call, source: string, pattern: rest)
        var (start, count) = (0, 0)
        var result: [UInt8] = []
        while count < limit {
            let end = try matcher.match(at: start)
            if let end {
                count += 1
                try replace(call, matcher, start..<end, by: call[2], &result)
            }
            if let end, end > start {
                start = end
            } else if start < string.count {
                result.append(string.start[start])
                start += 1
            } else {
                break
            }
            if isAnchored { break }
        }
        if start < string.count { result += string.buffer[start...] }
        call.return(try call.string(result))
        call.return(LuaValue(count))
    }

    private static func replace(
        _ call: LuaCall,
        _ matcher: PatternMatcher,
        _ match: Range<Int>,
        by replacement: LuaValue,
        _ result: inout [UInt8]
    ) throws(LuaError) {
        let machine = call.machine
        let place = machine.top
        let value: LuaValue
        switch replacement.kind {
        case .table: value = try machine.index(replacement, try matcher.capture(0, match))
        case .function:
            machine.push(replacement)
            try matcher.pushCaptures(match)
            try machine.call(at: place, results: 1)
            value = machine.stack[place]
            machine.top = place
        default: return try expand(call, matcher, match, replacement.asString, &result)
        }
        if !value.isTrue {
            result += matcher.source[match]
        } else if let string = value.string {
            result += string.buffer
        } else if let number = value.number {
            result += NumberText.bytes(number)
        } else {
            throw call.error("invalid replacement value (a \(value.kind.name))")
        }
        try call.reserve(result.count)
    }

    /// Appends a replacement, in which `%1` stands for a capture and `%0` for the whole match.
    private static func expand(
        _ call: LuaCall,
        _ matcher: PatternMatcher,
        _ match: Range<Int>,
        _ replacement: LuaString,
        _ result: inout [UInt8]
    ) throws(LuaError) {
        try call.charge(replacement.count)
        var isEscape = false
        for byte in replacement.buffer {
            if !isEscape {
                if byte == UInt8(ascii: "%") { isEscape = true } else { result.append(byte) }
                continue
            }
            isEscape = false
            if !Lexer.isDigit(byte) {
                result.append(byte)
            } else if byte == 48 {
                result += matcher.source[match]
            } else {
                let value = try matcher.capture(Int(byte) - 49, match)
                result += value.string?.bytes ?? NumberText.bytes(value.asNumber)
            }
        }
        if isEscape { result.append(0) }
        try call.reserve(result.count)
    }

    // MARK: Format

    private static func format(_ call: LuaCall) throws(LuaError) {
        var formatter = try Formatter(call)
        call.return(try call.string(try formatter.format()))
    }
}
