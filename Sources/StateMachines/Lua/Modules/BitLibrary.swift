/// `bit`: operations on 32 bits. Their results are signed.
package enum BitLibrary {
    package static let module = LuaEnvironment.Module(
        "bit",
        [
            "arshift": { call throws(LuaError) in
                try shift(call) { UInt32(bitPattern: Int32(bitPattern: $0) &>> Int32(bitPattern: $1)) }
            },
            "band": { call throws(LuaError) in try combine(call) { $0 & $1 } },
            "bnot": { call throws(LuaError) in `return`(call, ~(try bits(call, 0))) },
            "bor": { call throws(LuaError) in try combine(call) { $0 | $1 } },
            "bswap": { call throws(LuaError) in `return`(call, try bits(call, 0).byteSwapped) },
            "bxor": { call throws(LuaError) in try combine(call) { $0 ^ $1 } },
            "lshift": { call throws(LuaError) in try shift(call) { $0 &<< $1 } },
            "rol": { call throws(LuaError) in try shift(call) { $0 &<< $1 | $0 &>> (32 &- $1) } },
            "ror": { call throws(LuaError) in try shift(call) { $0 &>> $1 | $0 &<< (32 &- $1) } },
            "rshift": { call throws(LuaError) in try shift(call) { $0 &>> $1 } },
            "tobit": { call throws(LuaError) in `return`(call, try bits(call, 0)) },
            "tohex": hexadecimal,
        ]
    )

    /// Returns the lowest bits of a number, rounded to an integer.
    private static func bits(_ call: LuaCall, _ index: Int) throws(LuaError) -> UInt32 {
        // The sum has no bits left for a fraction, so that its lowest bits are those of the integer.
        UInt32(truncatingIfNeeded: (try call.number(index) + 0x1.8p52).bitPattern)
    }

    private static func `return`(_ call: LuaCall, _ bits: UInt32) {
        call.return(LuaValue(Int(Int32(bitPattern: bits))))
    }

    private static func combine(_ call: LuaCall, _ operation: (UInt32, UInt32) -> UInt32) throws(LuaError) {
        var result = try bits(call, 0)
        try call.charge(call.count / 4)
        // From the last argument on, because the first error that is found is the one that is shown.
        for index in stride(from: call.count - 1, to: 0, by: -1) { result = operation(result, try bits(call, index)) }
        `return`(call, result)
    }

    private static func shift(_ call: LuaCall, _ operation: (UInt32, UInt32) -> UInt32) throws(LuaError) {
        let value = try bits(call, 0)
        `return`(call, operation(value, try bits(call, 1) & 31))
    }

    /// Formats the given number of hexadecimal digits, in upper case if that number is negative.
    private static func hexadecimal(_ call: LuaCall) throws(LuaError) {
        var rest = try bits(call, 0)
        let count = call.count < 2 ? 8 : Int(Int32(bitPattern: try bits(call, 1)))
        let digits: StaticString = count < 0 ? "0123456789ABCDEF" : "0123456789abcdef"
        var text = [UInt8](repeating: 0, count: min(8, abs(count)))
        for index in text.indices.reversed() {
            text[index] = digits.utf8Start[Int(rest & 15)]
            rest >>= 4
        }
        call.return(try call.string(text))
    }
}
