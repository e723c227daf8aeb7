import Lua
import Primitives
import RESP

/// Converts the result of a script to a reply, as Redis does.
///
/// Source: https://redis.io/docs/latest/develop/programmability/lua-api/#lua-to-resp2-type-conversion
struct ScriptResultWriter {
    /// What the script has chosen by `redis.setresp`. Only booleans depend on it.
    let scriptVersion: UInt8
    private var depth = 0
    private var start = 0

    /// The maximum nesting depth of tables. Redis's limit is the size of its stack, about 8,000.
    private static let depthMax = 500
    /// A table can be in the result any number of times, so a small value can produce a huge reply.
    private static let bytesMax = 64 << 20

    init(scriptVersion: UInt8) { self.scriptVersion = scriptVersion }

    mutating func write(_ value: LuaValue, _ reply: inout RESPWriter) throws(CommandError) {
        start = reply.count
        try add(value, &reply)
    }

    private mutating func add(_ value: LuaValue, _ reply: inout RESPWriter) throws(CommandError) {
        guard !reply.isOverflowed, reply.count - start <= ScriptResultWriter.bytesMax else {
            throw .message("ERR the script's result has more than \(ScriptResultWriter.bytesMax) bytes")
        }
        if let string = value.string { return reply.bulk(string.buffer) }
        if let number = value.number { return reply.integer(ScriptResultWriter.integer(number)) }
        if let condition = value.boolean {
            if scriptVersion >= 3 { return reply.boolean(condition) }
            return condition ? reply.integer(1) : reply.null()
        }
        guard let table = value.table else { return reply.null() }
        guard depth < ScriptResultWriter.depthMax else { return reply.error("ERR reached lua stack limit") }
        depth += 1
        defer { depth -= 1 }
        try add(table, &reply)
    }

    /// As C converts it on the processors that Redis runs on.
    private static func integer(_ number: Double) -> Int64 {
        number >= -0x1p63 && number < 0x1p63 ? Int64(number) : .min
    }

    // MARK: Tables

    /// Fields that say what a table means. If it has several, the first one of this list counts.
    private enum Field: Int, CaseIterable {
        case err, ok, double, bigNumber, verbatim, map, set

        private static let names = ["err", "ok", "double", "big_number", "verbatim_string", "map", "set"].map {
            Array($0.utf8)
        }

        init?(_ key: LuaValue, _ value: LuaValue) {
            guard let name = key.string?.buffer, name.count <= 15,
                let place = Field.names.firstIndex(where: { $0.elementsEqual(name) }),
                let field = Field(rawValue: place)
            else { return nil }
            let isFitting =
                switch field {
                case .err, .ok, .bigNumber: value.kind == .string
                case .double: value.kind == .number
                case .verbatim: value.table.map { ScriptResultWriter.verbatim($0) != nil } ?? false
                case .map, .set: value.kind == .table
                }
            guard isFitting else { return nil }
            self = field
        }
    }

    private mutating func add(_ table: LuaTable, _ reply: inout RESPWriter) throws(CommandError) {
        var found: (field: Field, value: LuaValue)?
        table.forEach { key, value in
            guard !key.isNumber, let field = Field(key, value) else { return true }
            if found.map({ field.rawValue < $0.field.rawValue }) ?? true { found = (field, value) }
            return field != .err
        }
        guard let (field, value) = found else { return try addArray(table, &reply) }
        switch field {
        case .err: ScriptResultWriter.line(UInt8(ascii: "-"), value, &reply)
        case .ok: ScriptResultWriter.line(UInt8(ascii: "+"), value, &reply)
        case .double: reply.double(value.number ?? 0)
        case .bigNumber:
            guard reply.isRESP3 else { return try add(value, &reply) }
            ScriptResultWriter.line(UInt8(ascii: "("), value, &reply)
        case .verbatim:
            guard let (format, text) = value.table.flatMap(ScriptResultWriter.verbatim) else { return }
            reply.verbatim(text.buffer, format: format.buffer)
        case .map, .set:
            guard let content = value.table else { return }
            try addEntries(content, isMap: field == .map, &reply)
        }
    }

    /// The elements up to the first that is nil.
    private mutating func addArray(_ table: LuaTable, _ reply: inout RESPWriter) throws(CommandError) {
        var count = 0
        while !table[count + 1].isNil { count += 1 }
        reply.array(count)
        for index in 0..<count { try add(table[index + 1], &reply) }
    }

    private mutating func addEntries(
        _ table: LuaTable,
        isMap: Bool,
        _ reply: inout RESPWriter
    ) throws(CommandError) {
        var count = 0
        table.forEach { _, _ in
            count += 1
            return true
        }
        if isMap { reply.map(count) } else { reply.set(count) }
        try table.forEach { (key, value) throws(CommandError) in
            try add(key, &reply)
            if isMap { try add(value, &reply) }
            return true
        }
    }

    private static func verbatim(_ table: LuaTable) -> (format: LuaString, text: LuaString)? {
        var (format, text): (LuaString?, LuaString?)
        table.forEach { key, value in
            if key.string?.buffer.elementsEqual("format".utf8) == true { format = value.string }
            if key.string?.buffer.elementsEqual("string".utf8) == true { text = value.string }
            return true
        }
        guard let format, let text else { return nil }
        return (format, text)
    }

    // MARK: Lines

    /// Writes a string as a line of the protocol. Newlines within it become spaces.
    private static func line(_ kind: UInt8, _ value: LuaValue, _ reply: inout RESPWriter) {
        guard let text = value.string else { return }
        reply.line(kind, text.buffer)
    }

    /// Identifies the script in an error message, together with the line number.
    struct Place {
        let script: Script
        let file: String

        enum Script {
            case digest(SHA1)
            case function([UInt8])
        }

        init(digest: SHA1) {
            script = .digest(digest)
            file = "user_script"
        }

        init(function: [UInt8]) {
            script = .function(function)
            file = "user_function"
        }

        fileprivate var name: [UInt8] {
            switch script {
            case .digest(let digest): digest.hexadecimal
            case .function(let name): name
            }
        }
    }

    /// Writes the error of a failed script, with its location.
    static func writeFailure(_ error: LuaError, _ place: Place, namesSetting: Bool, _ reply: inout RESPWriter) {
        var text = text(of: error)
        if namesSetting, error.cause == .instructions || error.cause == .memory {
            text += " (see keys.script_instructions)".utf8
        }
        if error.line > 0 {
            text += Array(" script: ".utf8) + place.name + Array(", on @\(place.file):\(error.line).".utf8)
        }
        text.withUnsafeBufferPointer { reply.line(UInt8(ascii: "-"), $0) }
    }

    /// The message of an error, with its code. Errors of commands are tables that contain it.
    static func text(of error: LuaError) -> [UInt8] {
        if let table = error.value.table {
            var text = Array("ERR unknown error".utf8)
            table.forEach { key, value in
                guard key.string?.buffer.elementsEqual("err".utf8) == true else { return true }
                if let message = value.string { text = message.bytes }
                return false
            }
            return text
        }
        if let string = error.value.string { return Array("ERR ".utf8) + string.bytes }
        return Array("ERR \(error.value.boolean.map(String.init) ?? error.text)".utf8)
    }
}
