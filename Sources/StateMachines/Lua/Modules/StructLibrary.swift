/// `struct`: packs and unpacks values in the C layout of a 64-bit machine.
package enum StructLibrary {
    package static let module = LuaEnvironment.Module("struct", ["pack": pack, "size": size, "unpack": unpack])

    // MARK: Writing

    private static func pack(_ call: LuaCall) throws(LuaError) {
        var format = try StructFormat(call)
        var result: [UInt8] = []
        var argument = 1
        while let option = try format.next() {
            result.append(contentsOf: repeatElement(0, count: format.padding(before: option, at: result.count)))
            switch UnicodeScalar(option.letter) {
            case "b", "B", "h", "H", "l", "L", "T", "i", "I":
                var rest = integer(try number(call, argument))
                let start = result.count
                for _ in 0..<option.size {
                    result.append(UInt8(truncatingIfNeeded: rest))
                    rest >>= 8
                }
                if format.isBigEndian { result[start...].reverse() }
            case "x": result.append(0)
            case "f":
                let bits = NumberBytes.bits(Float(try number(call, argument)))
                NumberBytes.append(bits, isBigEndian: format.isBigEndian, to: &result)
            case "d":
                let bits = NumberBytes.bits(try number(call, argument))
                NumberBytes.append(bits, isBigEndian: format.isBigEndian, to: &result)
            case "c", "s":
                let string = try string(call, argument)
                // Redis names the argument after the string.
                if string.count < option.size { throw call.argumentError(argument + 1, "string too short") }
                let count = option.size == 0 ? string.count : option.size
                try call.charge(count / 16)
                try call.reserve(result.count + count)
                result += string.buffer[..<count]
                if option.letter == UInt8(ascii: "s") { result.append(0) }
            default:
                try format.control(option)
                continue
            }
            if option.letter != UInt8(ascii: "x") { argument += 1 }
            try call.reserve(result.count)
        }
        call.return(try call.string(result))
    }

    private static func number(_ call: LuaCall, _ index: Int) throws(LuaError) -> Double {
        if index >= call.count { throw missing(call, index, "number") }
        return try call.number(index)
    }

    private static func string(_ call: LuaCall, _ index: Int) throws(LuaError) -> LuaString {
        if index >= call.count { throw missing(call, index, "string") }
        return try call.string(index)
    }

    /// Redis finds a nil of its own after the last argument.
    private static func missing(_ call: LuaCall, _ index: Int, _ expected: String) -> LuaError {
        call.argumentError(index, "\(expected) expected, got nil")
    }

    /// Converts to an integer as x86 does, including for numbers out of range.
    private static func integer(_ number: Double) -> UInt64 {
        if number >= 0x1p63 { return number < 0x1p64 ? UInt64(number) : 0 }
        return number >= -0x1p63 ? UInt64(bitPattern: Int64(number)) : 1 << 63
    }

    // MARK: Reading

    private static func unpack(_ call: LuaCall) throws(LuaError) {
        var format = try StructFormat(call)
        let data = try call.string(1).buffer
        var place = try call.integer(2, default: 1) - 1
        if place == -1 { throw call.argumentError(2, "offset must be 1 or greater") }
        var results: [LuaValue] = []
        func require(_ size: Int) throws(LuaError) {
            guard size >= 0, place >= 0, size <= data.count, place <= data.count - size else {
                throw call.argumentError(1, "data string too short")
            }
        }
        while let option = try format.next() {
            place += format.padding(before: option, at: place)
            try require(option.size)
            try StackLimit.require(2, behind: call.count + results.count, call, "too many results")
            var size = option.size
            switch UnicodeScalar(option.letter) {
            case "b", "B", "h", "H", "l", "L", "T", "i", "I":
                let bits = NumberBytes.read(data[place..<place + size], isBigEndian: format.isBigEndian)
                let isSigned = option.letter >= 97
                results.append(LuaValue(isSigned ? signed(bits, size: size) : Double(bits)))
            case "x": break
            case "f":
                let bits = NumberBytes.read(data[place..<place + size], isBigEndian: format.isBigEndian)
                results.append(LuaValue(Double(Float(bitPattern: UInt32(bits)))))
            case "d":
                let bits = NumberBytes.read(data[place..<place + size], isBigEndian: format.isBigEndian)
                results.append(LuaValue(Double(bitPattern: bits)))
            case "c":
                if size == 0 {
                    guard let number = results.popLast().flatMap(number) else {
                        throw call.error("format 'c0' needs a previous size")
                    }
                    size = Int(truncatingIfNeeded: integer(number))
                    try require(size)
                }
                results.append(try call.string(UnsafeBufferPointer(rebasing: data[place..<place + size])))
            case "s":
                guard let end = data[place...].firstIndex(of: 0) else {
                    throw call.error("unfinished string in data")
                }
                results.append(try call.string(UnsafeBufferPointer(rebasing: data[place..<end])))
                size = end - place + 1
            default: try format.control(option)
            }
            place += size
        }
        for value in results { call.return(value) }
        call.return(LuaValue(place + 1))
    }

    private static func number(_ value: LuaValue) -> Double? {
        value.number ?? value.string.flatMap { NumberText.number($0.buffer) }
    }

    /// Sign-extends the value. For sizes above 8 bytes, the shift count wraps as it does on x86.
    private static func signed(_ bits: UInt64, size: Int) -> Double {
        let mask = UInt64.max &<< UInt64(truncatingIfNeeded: size * 8 - 1)
        return Double(Int64(bitPattern: bits & mask != 0 ? bits | mask : bits))
    }

    // MARK: Counting

    private static func size(_ call: LuaCall) throws(LuaError) {
        var format = try StructFormat(call)
        var place = 0
        while let option = try format.next() {
            place += format.padding(before: option, at: place)
            if option.letter == UInt8(ascii: "s") { throw call.argumentError(0, "option 's' has no fixed size") }
            if option.letter == UInt8(ascii: "c"), option.size == 0 {
                throw call.argumentError(0, "option 'c0' has no fixed size")
            }
            // Here, unlike in the other functions, unknown letters are not an error.
            if !Lexer.isLetterOrDigit(option.letter) { try format.control(option) }
            place += option.size
        }
        call.return(LuaValue(place))
    }
}
