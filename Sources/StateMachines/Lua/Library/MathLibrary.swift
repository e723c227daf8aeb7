/// `math`. Every replica calculates the same to the last bit: see `Elementary`.
enum MathLibrary {
    private static let radiansPerDegree = Double.pi / 180

    static let module = LuaEnvironment.Module(
        "math",
        [
            "abs": { call throws(LuaError) in try map(call) { $0.magnitude } },
            "acos": { call throws(LuaError) in try map(call, Elementary.arcCosine) },
            "asin": { call throws(LuaError) in try map(call, Elementary.arcSine) },
            "atan": { call throws(LuaError) in try map(call) { Elementary.arcTangent($0, 1) } },
            "atan2": { call throws(LuaError) in
                call.return(LuaValue(Elementary.arcTangent(try call.number(0), try call.number(1))))
            },
            "ceil": { call throws(LuaError) in try map(call) { $0.rounded(.up) } },
            "cos": { call throws(LuaError) in try map(call, Elementary.cosine) },
            "cosh": { call throws(LuaError) in try map(call, Elementary.hyperbolicCosine) },
            "deg": { call throws(LuaError) in try map(call) { $0 / radiansPerDegree } },
            "exp": { call throws(LuaError) in try map(call, Elementary.exponential) },
            "floor": { call throws(LuaError) in try map(call) { $0.rounded(.down) } },
            "fmod": remainder,
            "frexp": split,
            "ldexp": { call throws(LuaError) in
                let exponent = max(-5000, min(5000, try call.integer(1)))
                call.return(LuaValue(Double(sign: .plus, exponent: exponent, significand: try call.number(0))))
            },
            "log": { call throws(LuaError) in try map(call, Elementary.logarithm) },
            "log10": { call throws(LuaError) in try map(call, Elementary.decimalLogarithm) },
            "max": { call throws(LuaError) in try choose(call) { $0 > $1 } },
            "min": { call throws(LuaError) in try choose(call) { $0 < $1 } },
            "mod": remainder,
            "modf": { call throws(LuaError) in
                let number = try call.number(0)
                let whole = number.rounded(.towardZero)
                call.return(LuaValue(whole))
                call.return(LuaValue(number.isInfinite ? 0 : number - whole))
            },
            "pow": { call throws(LuaError) in
                call.return(LuaValue(Elementary.power(try call.number(0), try call.number(1))))
            },
            "rad": { call throws(LuaError) in try map(call) { $0 * radiansPerDegree } },
            "random": random,
            "randomseed": { call throws(LuaError) in
                call.machine.state.pointee.random = ScriptRandom(
                    seed: UInt32(truncatingIfNeeded: try call.integer(0))
                )
            },
            "sin": { call throws(LuaError) in try map(call, Elementary.sine) },
            "sinh": { call throws(LuaError) in try map(call, Elementary.hyperbolicSine) },
            "sqrt": { call throws(LuaError) in try map(call) { $0.squareRoot() } },
            "tan": { call throws(LuaError) in try map(call, Elementary.tangent) },
            "tanh": { call throws(LuaError) in try map(call, Elementary.hyperbolicTangent) },
        ],
        constants: ["huge": .number(.infinity), "pi": .number(.pi)]
    )

    private static func map(_ call: LuaCall, _ function: (Double) -> Double) throws(LuaError) {
        try call.charge(Elementary.cost)
        call.return(LuaValue(function(try call.number(0))))
    }

    private static func remainder(_ call: LuaCall) throws(LuaError) {
        call.return(LuaValue(try call.number(0).truncatingRemainder(dividingBy: try call.number(1))))
    }

    /// `frexp`: a fraction in [0.5, 1), and a power of two.
    private static func split(_ call: LuaCall) throws(LuaError) {
        let number = try call.number(0)
        guard number.isFinite, number != 0 else {
            call.return(LuaValue(number))
            return call.return(LuaValue(0))
        }
        call.return(LuaValue(Double(signOf: number, magnitudeOf: number.significand / 2)))
        call.return(LuaValue(Int(number.exponent) + 1))
    }

    private static func choose(_ call: LuaCall, _ isBetter: (Double, Double) -> Bool) throws(LuaError) {
        var chosen = try call.number(0)
        var index = 1
        while index < call.count {
            let number = try call.number(index)
            if isBetter(number, chosen) { chosen = number }
            index += 1
        }
        call.return(LuaValue(chosen))
    }

    private static func random(_ call: LuaCall) throws(LuaError) {
        let fraction = call.machine.state.pointee.random.next()
        let (low, high): (Int, Int)
        switch call.count {
        case 0: return call.return(LuaValue(fraction))
        case 1: (low, high) = (1, try call.integer(0))
        case 2: (low, high) = (try call.integer(0), try call.integer(1))
        default: throw call.error("wrong number of arguments")
        }
        guard low <= high else { throw call.argumentError(call.count - 1, "interval is empty") }
        call.return(LuaValue((fraction * (Double(high) - Double(low) + 1)).rounded(.down) + Double(low)))
    }
}

/// The generator of `math.random` in Redis: that of C's `lrand48`.
struct ScriptRandom {
    private var state: UInt64

    init(seed: UInt32) { state = UInt64(seed) << 16 | 0x330e }
    /// Only the lower 48 bits count.
    init(state: UInt64) { self.state = state }

    /// Returns a number in [0, 1).
    mutating func next() -> Double {
        state = (state &* 0x5_deec_e66d &+ 0xb) & (1 << 48 - 1)
        let number = state >> 17
        return Double(number % UInt64(Int32.max)) / Double(Int32.max)
    }
}
