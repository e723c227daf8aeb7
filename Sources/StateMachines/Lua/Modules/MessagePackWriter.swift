/// Writes values as MessagePack, each as short as it can be.
struct MessagePackWriter {
    private let call: LuaCall
    private(set) var result: [UInt8] = []

    /// Tables nested deeper than this are written as nil, which also breaks cycles.
    private static let depthMax = 16

    init(_ call: LuaCall) { self.call = call }

    mutating func write(_ value: LuaValue, depth: Int = 0) throws(LuaError) {
        try call.charge(2)
        try call.reserve(result.count)
        switch value.kind {
        case .string: try write(value.asString)
        case .boolean: result.append(value.isTrue ? 0xc3 : 0xc2)
        case .number: write(value.asNumber)
        case .table where depth < MessagePackWriter.depthMax: try write(value.asTable, depth)
        default: result.append(0xc0)
        }
    }

    private mutating func write(_ string: LuaString) throws(LuaError) {
        try call.charge(string.count / 16)
        try call.reserve(result.count + string.count)
        switch string.count {
        case ..<32: result.append(0xa0 | UInt8(string.count))
        case ..<0x100: append(0xd9, UInt8(string.count))
        default: appendCount(string.count, 0xda, 0xdb)
        }
        result += string.buffer
    }

    private mutating func write(_ number: Double) {
        // Neither 2^63 nor NaN counts as an integer.
        if number >= -0x1p63, number < 0x1p63, Double(Int64(number)) == number { return write(Int64(number)) }
        let short = Float(number)
        if Double(short) == number {
            append(0xca, NumberBytes.bits(short))
        } else {
            append(0xcb, NumberBytes.bits(number))
        }
    }

    private mutating func write(_ integer: Int64) {
        switch integer {
        case -32...127: result.append(UInt8(truncatingIfNeeded: integer))
        case 0...0xff: append(0xcc, UInt8(integer))
        case 0...0xffff: append(0xcd, UInt16(integer))
        case 0...0xffff_ffff: append(0xce, UInt32(integer))
        case 0...: append(0xcf, integer)
        case (-0x80)...: append(0xd0, Int8(integer))
        case (-0x8000)...: append(0xd1, Int16(integer))
        case (-0x8000_0000)...: append(0xd2, Int32(integer))
        default: append(0xd3, integer)
        }
    }

    private mutating func write(_ table: LuaTable, _ depth: Int) throws(LuaError) {
        let (count, isArray) = try measure(table)
        if count < 16 {
            result.append((isArray ? 0x90 : 0x80) | UInt8(count))
        } else {
            appendCount(count, isArray ? 0xdc : 0xde, isArray ? 0xdd : 0xdf)
        }
        if isArray {
            for index in 0..<count { try write(table[index + 1], depth: depth + 1) }
            return
        }
        var place = 0
        while let (key, value, after) = table.next(from: place) {
            try write(key, depth: depth + 1)
            try write(value, depth: depth + 1)
            place = after
        }
    }

    /// Returns the number of entries, and whether their keys are 1, 2, 3 … without a hole.
    private func measure(_ table: LuaTable) throws(LuaError) -> (count: Int, isArray: Bool) {
        var (count, largest, place) = (0, 0, 0)
        var isArray = true
        while let (key, _, after) = table.next(from: place) {
            try call.charge(1)
            let index = key.number.map(LuaTable.index) ?? 0
            if index == 0 { isArray = false }
            largest = max(largest, index)
            count += 1
            place = after
        }
        return (count, isArray && largest == count)
    }

    private mutating func append<Bits: FixedWidthInteger>(_ type: UInt8, _ bits: Bits) {
        result.append(type)
        NumberBytes.append(bits, to: &result)
    }

    private mutating func appendCount(_ count: Int, _ short: UInt8, _ long: UInt8) {
        if count <= 0xffff { append(short, UInt16(count)) } else { append(long, UInt32(truncatingIfNeeded: count)) }
    }
}
