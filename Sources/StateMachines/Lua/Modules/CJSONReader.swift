/// Parses a JSON value of any nesting depth. A NUL byte ends the input.
struct CJSONReader {
    /// A table that still lacks values.
    private struct Container {
        let table: LuaTable
        /// The key of the next value. Nil for an array.
        var key: LuaString?
    }

    private let call: LuaCall
    private let settings: JSONSettings
    private var scanner: CJSONScanner
    private var containers: [Container] = []
    /// The values that Redis would have in the stack.
    private var used = 1

    init(_ call: LuaCall, _ text: UnsafeBufferPointer<UInt8>) {
        self.call = call
        settings = JSONSettings(call)
        scanner = CJSONScanner(call, text, allowsInvalidNumbers: settings[.decodesInvalid] != 0)
    }

    mutating func read() throws(LuaError) -> LuaValue {
        var token = try scanner.next()
        while true {
            var value: LuaValue
            switch token {
            case .value(let single): value = single
            case .string(let string): value = LuaValue(string)
            case .objectStart, .arrayStart:
                let isArray = token.isArrayStart
                let table = try begin(isArray: isArray)
                token = try scanner.next()
                if isArray ? token.isArrayEnd : token.isObjectEnd {
                    value = LuaValue(table)
                    break
                }
                containers.append(Container(table: table))
                used += isArray ? 1 : 2
                if !isArray { token = try readKey(token) }
                continue
            default: throw unexpected(token, "value")
            }
            if let next = try add(&value) { token = next } else { return value }
        }
    }

    private func begin(isArray: Bool) throws(LuaError) -> LuaTable {
        let depth = containers.count + 1
        guard depth <= settings[.decodeDepth], StackLimit.hasSpace(for: isArray ? 2 : 3, behind: used) else {
            throw call.error("Found too many nested data structures (\(depth)) at character \(scanner.position)")
        }
        return try call.table()
    }

    /// Reads a key that begins with `token`, and returns the first token of its value.
    private mutating func readKey(_ token: CJSONScanner.Token) throws(LuaError) -> CJSONScanner.Token {
        guard case .string(let key) = token else { throw unexpected(token, "object key string") }
        containers[containers.count - 1].key = key
        let colon = try scanner.next()
        guard case .colon = colon else { throw unexpected(colon, "colon") }
        return try scanner.next()
    }

    /// Adds a value to the table around it, and that to the one around it if it ends there. Returns the first token of
    /// the next value, or nil when everything has been read.
    private mutating func add(_ value: inout LuaValue) throws(LuaError) -> CJSONScanner.Token? {
        while let container = containers.last {
            try call.reserve(32)
            if let key = container.key {
                container.table[LuaValue(key)] = value
            } else {
                container.table.append(value)
            }
            let token = try scanner.next()
            let isArray = container.key == nil
            if isArray ? token.isArrayEnd : token.isObjectEnd {
                containers.removeLast()
                used -= isArray ? 1 : 2
                value = LuaValue(container.table)
                continue
            }
            guard case .comma = token else {
                throw unexpected(token, isArray ? "comma or array end" : "comma or object end")
            }
            let next = try scanner.next()
            return isArray ? next : try readKey(next)
        }
        let token = try scanner.next()
        guard case .end = token else { throw unexpected(token, "the end") }
        return nil
    }

    private func unexpected(_ token: CJSONScanner.Token, _ expected: String) -> LuaError {
        call.error("Expected \(expected) but found \(token.name) at character \(scanner.start + 1)")
    }
}
