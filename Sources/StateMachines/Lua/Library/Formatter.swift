/// `string.format`: the conversions of C's `printf` that Lua has.
struct Formatter {
    /// The flags, width and precision between the percent sign and the conversion letter.
    private struct Specification {
        var isLeft = false
        var hasPlus = false
        var hasBlank = false
        var isAlternate = false
        var hasZeros = false
        var width = 0
        var precision: Int?
    }

    private let call: LuaCall
    private let text: UnsafeBufferPointer<UInt8>
    private var position = 0
    private var argument = 0
    private var result: [UInt8] = []

    init(_ call: LuaCall) throws(LuaError) {
        self.call = call
        text = try call.string(0).buffer
    }

    mutating func format() throws(LuaError) -> [UInt8] {
        while position < text.count {
            let byte = text[position]
            position += 1
            if byte != UInt8(ascii: "%") {
                result.append(byte)
            } else if position < text.count, text[position] == byte {
                result.append(byte)
                position += 1
            } else {
                argument += 1
                guard argument < call.count else { throw call.argumentError(argument, "no value") }
                try convert(try specification())
                try call.charge(10)
                try call.reserve(result.count)
            }
        }
        return result
    }

    // MARK: Specifications

    private mutating func specification() throws(LuaError) -> Specification {
        var specification = Specification()
        var flagCount = 0
        flags: while position < text.count {
            switch UnicodeScalar(text[position]) {
            case "-": specification.isLeft = true
            case "+": specification.hasPlus = true
            case " ": specification.hasBlank = true
            case "#": specification.isAlternate = true
            case "0": specification.hasZeros = true
            default: break flags
            }
            position += 1
            flagCount += 1
        }
        if flagCount > 5 { throw call.error("invalid format (repeated flags)") }
        specification.width = digits()
        if position < text.count, text[position] == UInt8(ascii: ".") {
            position += 1
            specification.precision = digits()
        }
        if position < text.count, Lexer.isDigit(text[position]) {
            throw call.error("invalid format (width or precision too long)")
        }
        return specification
    }

    /// At most two digits, so a script cannot request a million spaces.
    private mutating func digits() -> Int {
        var value = 0
        for _ in 0..<2 where position < text.count && Lexer.isDigit(text[position]) {
            value = value * 10 + Int(text[position] - 48)
            position += 1
        }
        return value
    }

    // MARK: Conversions

    private mutating func convert(_ specification: Specification) throws(LuaError) {
        let letter = position < text.count ? text[position] : 0
        position += 1
        switch UnicodeScalar(letter) {
        case "c":
            // C strings end at a NUL byte.
            let byte = UInt8(truncatingIfNeeded: try call.integer(argument))
            if byte != 0 { pad([byte], specification, zeros: false) }
        case "d", "i":
            let number = try call.number(argument)
            let value = number >= -0x1p63 && number < 0x1p63 ? Int64(number) : .min
            let digits = Array(String(value.magnitude).utf8)
            pad(integer: digits, sign: sign(value < 0, specification), specification)
        case "u": pad(integer: Array(String(try unsigned()).utf8), sign: [], specification)
        case "o":
            let digits = Array(String(try unsigned(), radix: 8).utf8)
            let needsZero = specification.isAlternate && digits.first != 48
            pad(integer: needsZero ? [48] + digits : digits, sign: [], specification)
        case "x", "X":
            let isUpper = letter == UInt8(ascii: "X")
            let value = try unsigned()
            let prefix = specification.isAlternate && value != 0 ? Array((isUpper ? "0X" : "0x").utf8) : []
            pad(integer: Array(String(value, radix: 16, uppercase: isUpper).utf8), sign: prefix, specification)
        case "e", "E", "f", "g", "G": try convertNumber(letter, specification)
        case "q": quote(try call.string(argument))
        case "s": convertString(try call.string(argument), specification)
        default:
            let name = letter == 0 ? "" : String(decoding: [letter], as: UTF8.self)
            throw call.error("invalid option '%\(name)' to 'format'")
        }
    }

    private func unsigned() throws(LuaError) -> UInt64 {
        let number = try call.number(argument)
        if number >= 0x1p63, number < 0x1p64 { return UInt64(number) }
        return number >= -0x1p63 && number < 0x1p63 ? UInt64(bitPattern: Int64(number)) : 1 << 63
    }

    private mutating func convertNumber(_ letter: UInt8, _ specification: Specification) throws(LuaError) {
        let number = try call.number(argument)
        // Very large and very small numbers have hundreds of digits.
        try call.charge(Elementary.cost * 5)
        let isUpper = letter & 32 == 0
        var text: [UInt8]
        if number.isFinite {
            let precision = specification.precision ?? 6
            let keepsPoint = specification.isAlternate
            var digits = DecimalDigits(exactly: number)
            switch UnicodeScalar(letter | 32) {
            case "e":
                digits.round(to: precision + 1)
                text = digits.scientific(decimals: precision, keepsPoint: keepsPoint)
            case "f":
                digits.round(to: digits.point + precision)
                text = digits.fixed(decimals: precision, keepsPoint: keepsPoint)
            default:
                digits.round(to: max(1, precision))
                text = digits.general(precision: max(1, precision), keepsZeros: keepsPoint)
            }
        } else {
            text = NumberText.special(number.isNaN ? number : number.magnitude)
            if number.isNaN { text.removeFirst() }
        }
        if isUpper { text = text.map { $0 >= 97 && $0 <= 122 ? $0 - 32 : $0 } }
        let isNegative = number.isNaN || number.sign == .minus
        pad(sign(isNegative, specification), text, specification, zeros: specification.hasZeros && number.isFinite)
    }

    private mutating func convertString(_ string: LuaString, _ specification: Specification) {
        // Lua copies long strings unchanged, but passes others to C, where a NUL byte ends them.
        if specification.precision == nil, string.count >= 100 {
            result += string.buffer
            return
        }
        let shown = string.buffer.prefix { $0 != 0 }.prefix(specification.precision ?? .max)
        pad(Array(shown), specification, zeros: false)
    }

    /// Writes a string so that the interpreter can read it.
    private mutating func quote(_ string: LuaString) {
        result.append(UInt8(ascii: "\""))
        for byte in string.buffer {
            switch byte {
            case UInt8(ascii: "\""), UInt8(ascii: "\\"), 10: result += [UInt8(ascii: "\\"), byte]
            case 13: result += Array("\\r".utf8)
            case 0: result += Array("\\000".utf8)
            default: result.append(byte)
            }
        }
        result.append(UInt8(ascii: "\""))
    }

    // MARK: Width

    private func sign(_ isNegative: Bool, _ specification: Specification) -> [UInt8] {
        if isNegative { return [UInt8(ascii: "-")] }
        return specification.hasPlus ? [UInt8(ascii: "+")] : specification.hasBlank ? [32] : []
    }

    private mutating func pad(integer digits: [UInt8], sign: [UInt8], _ specification: Specification) {
        var digits = digits
        if let precision = specification.precision {
            // No digits are asked for, and zero has none.
            if precision == 0, digits == [48] { digits = [] }
            digits.insert(contentsOf: Array(repeating: 48, count: max(0, precision - digits.count)), at: 0)
        }
        pad(sign, digits, specification, zeros: specification.hasZeros && specification.precision == nil)
    }

    private mutating func pad(_ text: [UInt8], _ specification: Specification, zeros: Bool) {
        pad([], text, specification, zeros: zeros)
    }

    private mutating func pad(_ sign: [UInt8], _ text: [UInt8], _ specification: Specification, zeros: Bool) {
        let missing = max(0, specification.width - sign.count - text.count)
        if specification.isLeft {
            result += sign + text + Array(repeating: 32, count: missing)
        } else if zeros {
            result += sign + Array(repeating: 48, count: missing) + text
        } else {
            result += Array(repeating: 32, count: missing) + sign + text
        }
    }
}
