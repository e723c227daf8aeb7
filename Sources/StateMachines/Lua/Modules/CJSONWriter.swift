/// Writes values as JSON, however deeply they are nested.
struct CJSONWriter {
    /// A table that is being written.
    private struct Container {
        let table: LuaTable
        /// The number of values in an array; 0: it is an object.
        let count: Int
        /// Where the next value is.
        var place = 0
    }

    private let call: LuaCall
    private let settings: JSONSettings
    private let precision: Int
    private(set) var result: [UInt8] = []
    private var containers: [Container] = []
    /// The values that Redis would have in the stack.
    private var used = 1

    init(_ call: LuaCall) {
        self.call = call
        settings = JSONSettings(call)
        precision = settings[.precision]
    }

    mutating func write(_ value: LuaValue) throws(LuaError) {
        try append(value)
        while !containers.isEmpty { try continueLast() }
    }

    /// Writes the next value of the innermost table, or its end.
    private mutating func continueLast() throws(LuaError) {
        let last = containers.count - 1
        let container = containers[last]
        let isArray = container.count > 0
        let next = isArray ? nil : container.table.next(from: container.place)
        guard isArray ? container.place < container.count : next != nil else {
            containers.removeLast()
            result.append(isArray ? UInt8(ascii: "]") : UInt8(ascii: "}"))
            used -= isArray ? 1 : 2
            return
        }
        if container.place > 0 { result.append(UInt8(ascii: ",")) }
        if let next {
            containers[last].place = next.place
            try append(key: next.key)
            try append(next.value)
        } else {
            containers[last].place += 1
            try append(container.table[container.place + 1])
        }
    }

    private mutating func append(key: LuaValue) throws(LuaError) {
        if let string = key.string {
            try append(string)
        } else if let number = key.number {
            result.append(UInt8(ascii: "\""))
            try append(number)
            result.append(UInt8(ascii: "\""))
        } else {
            throw failure(key, "table key must be a number or string")
        }
        result.append(UInt8(ascii: ":"))
    }

    private mutating func append(_ value: LuaValue) throws(LuaError) {
        try call.charge(2)
        try call.reserve(result.count)
        switch value.kind {
        case .string: try append(value.asString)
        case .number: try append(value.asNumber)
        case .boolean: append(value.isTrue ? "true" : "false")
        case .nil: append("null")
        case .userdata where value.userdata == 0: append("null")
        case .table: try begin(value.asTable)
        default: throw failure(value, "type not supported")
        }
    }

    private mutating func append(_ text: StaticString) {
        result.append(contentsOf: UnsafeBufferPointer(start: text.utf8Start, count: text.utf8CodeUnitCount))
    }

    private func failure(_ value: LuaValue, _ reason: String) -> LuaError {
        call.error("Cannot serialise \(value.kind.name): \(reason)")
    }

    // MARK: Tables

    private mutating func begin(_ table: LuaTable) throws(LuaError) {
        let depth = containers.count + 1
        guard depth <= settings[.encodeDepth], StackLimit.hasSpace(for: 3, behind: used) else {
            throw call.error("Cannot serialise, excessive nesting (\(depth))")
        }
        let count = try arrayCount(table)
        containers.append(Container(table: table, count: count))
        result.append(count > 0 ? UInt8(ascii: "[") : UInt8(ascii: "{"))
        used += count > 0 ? 1 : 2
    }

    /// Returns the largest key if all keys are positive integers, and 0 if the table is written as an object.
    private func arrayCount(_ table: LuaTable) throws(LuaError) -> Int {
        var (count, largest, place) = (0, 0, 0)
        while let (key, _, after) = table.next(from: place) {
            // Keys that are not array indices are too large for C's integers, too.
            let index = key.number.map(LuaTable.index) ?? 0
            guard index > 0 else {
                try call.charge(count)
                return 0
            }
            largest = max(largest, index)
            count += 1
            place = after
        }
        try call.charge(count)
        let ratio = settings[.sparseRatio]
        guard ratio > 0, largest > count * ratio, largest > settings[.sparseSafe] else { return largest }
        if settings[.convertsSparse] == 0 { throw failure(LuaValue(table), "excessively sparse array") }
        return 0
    }

    // MARK: Strings and numbers

    private mutating func append(_ string: LuaString) throws(LuaError) {
        try call.charge(string.count / 4)
        try call.reserve(result.count + string.count)
        let buffer = string.buffer
        result.append(UInt8(ascii: "\""))
        var start = 0
        for index in 0..<buffer.count where CJSONWriter.isEscaped(buffer[index]) {
            result.append(contentsOf: buffer[start..<index])
            appendEscape(buffer[index])
            start = index + 1
        }
        result.append(contentsOf: buffer[start...])
        result.append(UInt8(ascii: "\""))
    }

    @inline(__always)
    private static func isEscaped(_ byte: UInt8) -> Bool {
        byte < 32 || byte == UInt8(ascii: "\"") || byte == UInt8(ascii: "\\") || byte == UInt8(ascii: "/")
            || byte == 127
    }

    private mutating func appendEscape(_ byte: UInt8) {
        result.append(UInt8(ascii: "\\"))
        switch byte {
        case 8: result.append(UInt8(ascii: "b"))
        case 9: result.append(UInt8(ascii: "t"))
        case 10: result.append(UInt8(ascii: "n"))
        case 12: result.append(UInt8(ascii: "f"))
        case 13: result.append(UInt8(ascii: "r"))
        case ..<32, 127:
            let digits: StaticString = "0123456789abcdef"
            append("u00")
            result.append(digits.utf8Start[Int(byte >> 4)])
            result.append(digits.utf8Start[Int(byte & 15)])
        default: result.append(byte)
        }
    }

    private mutating func append(_ number: Double) throws(LuaError) {
        if !number.isFinite {
            switch settings[.encodesInvalid] {
            case 0: throw failure(LuaValue(number), "must not be NaN or Inf")
            case 1: append(number.isNaN ? "nan" : number < 0 ? "-inf" : "inf")
            default: append("null")
            }
            return
        }
        try call.charge(4)
        if precision == JSONSettings.Setting.precision.default {
            result += NumberText.bytes(number)
            return
        }
        try call.charge(Elementary.cost * 5)
        var digits = DecimalDigits(exactly: number)
        digits.round(to: precision)
        if number.sign == .minus { result.append(UInt8(ascii: "-")) }
        result += digits.general(precision: precision)
    }
}
