import Lua

extension LuaInterpreter {
    func run(_ script: LuaScript, keys: [[UInt8]] = [], arguments: [[UInt8]], limits: LuaLimits = LuaLimits())
        throws(LuaError) -> LuaValue
    {
        try Self.lend(keys, arguments) { keys, arguments throws(LuaError) in
            try run(script, keys: keys, arguments: arguments, limits: limits)
        }
    }

    func call(_ function: LuaValue, keys: [[UInt8]], arguments: [[UInt8]]) throws(LuaError) -> LuaValue {
        try Self.lend(keys, arguments) { keys, arguments throws(LuaError) in
            try call(function, keys: keys, arguments: arguments)
        }
    }

    private static func lend(
        _ keys: [[UInt8]],
        _ arguments: [[UInt8]],
        to body: (Strings, Strings) throws(LuaError) -> LuaValue
    ) throws(LuaError) -> LuaValue {
        let all = keys + arguments
        defer { withExtendedLifetime(all) {} }
        return try all.map { $0.withUnsafeBufferPointer { $0 } }.withUnsafeBufferPointer { strings throws(LuaError) in
            try body(Strings(rebasing: strings[..<keys.count]), Strings(rebasing: strings[keys.count...]))
        }
    }
}
