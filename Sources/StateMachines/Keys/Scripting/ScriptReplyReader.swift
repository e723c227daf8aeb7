import Lua
import Primitives

/// Converts the reply of a command to a value for a script, as Redis does.
///
/// Source: https://redis.io/docs/latest/develop/programmability/lua-api/#data-type-conversion
struct ScriptReplyReader {
    private let bytes: UnsafeBufferPointer<UInt8>
    private var position = 0
    private let call: LuaCall

    init(_ bytes: UnsafeBufferPointer<UInt8>, _ call: LuaCall) {
        self.bytes = bytes
        self.call = call
    }

    private static let names = (
        ok: Array("ok".utf8), error: Array("err".utf8), double: Array("double".utf8), map: Array("map".utf8),
        set: Array("set".utf8), bigNumber: Array("big_number".utf8), verbatim: Array("verbatim_string".utf8),
        format: Array("format".utf8), string: Array("string".utf8),
        isCounted: Array("ignore_error_stats_update".utf8)
    )

    mutating func next() throws(LuaError) -> LuaValue {
        let kind = bytes[position]
        position += 1
        switch kind {
        case UInt8(ascii: "$"):
            let count = number()
            return count < 0 ? .false : try call.string(UnsafeBufferPointer(rebasing: take(count)))
        case UInt8(ascii: ":"): return LuaValue(number())
        case UInt8(ascii: "*"):
            let count = number()
            if count < 0 { return .false }
            let table = try call.table(array: count)
            for index in 0..<count { table[index + 1] = try next() }
            return LuaValue(table)
        case UInt8(ascii: "+"): return try wrapped(ScriptReplyReader.names.ok, try call.string(line()))
        case UInt8(ascii: "-"):
            let line = line()
            // Every error has a code.
            let text = line.contains(32) ? Array(line) : Array("ERR ".utf8) + line
            return try ScriptReplyReader.error(text, call, isCounted: true)
        default: return try nextNew(kind)
        }
    }

    /// Types that only RESP3 has.
    private mutating func nextNew(_ kind: UInt8) throws(LuaError) -> LuaValue {
        switch kind {
        case UInt8(ascii: "_"):
            _ = line()
            return .nil
        case UInt8(ascii: "#"): return line().first == UInt8(ascii: "t") ? .true : .false
        case UInt8(ascii: ","):
            let value = Decimal.double(Array(line())) ?? .nan
            return try wrapped(ScriptReplyReader.names.double, LuaValue(value))
        case UInt8(ascii: "("): return try wrapped(ScriptReplyReader.names.bigNumber, try call.string(line()))
        case UInt8(ascii: "="):
            let content = take(number())
            let table = try call.table(entries: 2)
            let format = UnsafeBufferPointer(rebasing: content.prefix(3))
            table[try call.string(ScriptReplyReader.names.format)] = try call.string(format)
            let text = UnsafeBufferPointer(rebasing: content.dropFirst(4))
            table[try call.string(ScriptReplyReader.names.string)] = try call.string(text)
            return try wrapped(ScriptReplyReader.names.verbatim, LuaValue(table))
        case UInt8(ascii: "%"):
            let count = number()
            let table = try call.table(entries: count)
            for _ in 0..<count {
                let key = try next()
                table[key] = try next()
            }
            return try wrapped(ScriptReplyReader.names.map, LuaValue(table))
        case UInt8(ascii: "~"):
            let count = number()
            let table = try call.table(entries: count)
            for _ in 0..<count { table[try next()] = .true }
            return try wrapped(ScriptReplyReader.names.set, LuaValue(table))
        default: preconditionFailure("no command writes such a reply")
        }
    }

    /// A table with a single field says what type a value has.
    private func wrapped(_ name: [UInt8], _ value: LuaValue) throws(LuaError) -> LuaValue {
        let table = try call.table(entries: 1)
        table[try call.string(name)] = value
        return LuaValue(table)
    }

    /// An error as scripts see it. `isCounted` is for those of commands, which Redis marks.
    static func error(_ text: [UInt8], _ call: LuaCall, isCounted: Bool = false) throws(LuaError) -> LuaValue {
        let table = try call.table(entries: isCounted ? 2 : 1)
        table[try call.string(names.error)] = try call.string(text)
        if isCounted { table[try call.string(names.isCounted)] = .true }
        return LuaValue(table)
    }

    // MARK: Bytes

    private mutating func line() -> UnsafeBufferPointer<UInt8> {
        let start = position
        while bytes[position] != 13 { position += 1 }
        position += 2
        return UnsafeBufferPointer(rebasing: bytes[start..<position - 2])
    }

    private mutating func number() -> Int {
        var value = 0
        let isNegative = bytes[position] == UInt8(ascii: "-")
        if isNegative { position += 1 }
        while bytes[position] != 13 {
            // The smallest integer has no positive counterpart.
            value = value &* 10 &- Int(bytes[position] &- 48)
            position += 1
        }
        position += 2
        return isNegative ? value : 0 &- value
    }

    private mutating func take(_ count: Int) -> Slice<UnsafeBufferPointer<UInt8>> {
        defer { position += count + 2 }
        return bytes[position..<position + count]
    }
}
