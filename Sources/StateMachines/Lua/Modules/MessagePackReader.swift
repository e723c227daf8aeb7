/// Reads values that are written as MessagePack, however deeply they are nested.
struct MessagePackReader {
    /// A table that still lacks values.
    private struct Container {
        let table: LuaTable
        let isArray: Bool
        /// The values to come, and in a map the keys, too.
        var missing: Int
        var key = LuaValue.nil
    }

    private enum Item {
        case value(LuaValue)
        case container(count: Int, isArray: Bool)
    }

    private let call: LuaCall
    private let data: UnsafeBufferPointer<UInt8>
    private(set) var position: Int
    private var containers: [Container] = []

    init(_ call: LuaCall, _ data: UnsafeBufferPointer<UInt8>, from position: Int) {
        self.call = call
        self.data = data
        self.position = position
    }

    var isAtEnd: Bool { position == data.count }

    /// Reads a value, where `used` others have been read before it.
    mutating func value(behind used: Int) throws(LuaError) -> LuaValue {
        // In Redis, the stack holds the input, the values before this one, and for each table around it the table
        // itself and a key or an index.
        var used = used + 1
        while true {
            try call.charge(4)
            let item = try item(used)
            var value: LuaValue
            switch item {
            case .value(let single): value = single
            case .container(let count, let isArray):
                let table = try call.table()
                value = LuaValue(table)
                if isArray {
                    let text = "in function mp_decode_to_lua_array"
                    try StackLimit.require(1, behind: used + 1, call, text)
                }
                if count > 0 {
                    containers.append(Container(table: table, isArray: isArray, missing: isArray ? count : count * 2))
                    used += isArray ? 2 : 1
                    continue
                }
            }
            while true {
                guard !containers.isEmpty else { return value }
                let isKey = try add(value)
                if isKey { used += 1 } else if !containers[containers.count - 1].isArray { used -= 1 }
                guard containers[containers.count - 1].missing == 0 else { break }
                let container = containers.removeLast()
                used -= container.isArray ? 2 : 1
                value = LuaValue(container.table)
            }
        }
    }

    /// Adds a value to the innermost table. Returns true if it is the key of the next one.
    private mutating func add(_ value: LuaValue) throws(LuaError) -> Bool {
        let last = containers.count - 1
        let container = containers[last]
        containers[last].missing -= 1
        try call.reserve(32)
        if container.isArray {
            containers[last].key = LuaValue(Int((container.key.number ?? 0) + 1))
            container.table[containers[last].key] = value
            return false
        }
        guard container.missing % 2 == 1 else {
            containers[last].key = value
            return true
        }
        let key = container.key
        if key.isNil { throw call.plainError("table index is nil") }
        if key.number?.isNaN == true { throw call.plainError("table index is NaN") }
        container.table[key] = value
        return false
    }

    // MARK: Items

    private mutating func item(_ used: Int) throws(LuaError) -> Item {
        let type = UInt8(try unsigned(1))
        try StackLimit.require(
            1,
            behind: used,
            call,
            "too many return values at once; use unpack_one or unpack_limit instead."
        )
        switch type {
        case ..<0x80: return .value(LuaValue(Int(type)))
        case ..<0x90: return .container(count: Int(type & 15), isArray: false)
        case ..<0xa0: return .container(count: Int(type & 15), isArray: true)
        case ..<0xc0: return try string(Int(type & 31))
        case 0xc0: return .value(.nil)
        case 0xc2, 0xc3: return .value(LuaValue(type == 0xc3))
        case 0xca: return .value(LuaValue(Double(Float(bitPattern: UInt32(try unsigned(4))))))
        case 0xcb: return .value(LuaValue(Double(bitPattern: try unsigned(8))))
        case 0xcc...0xcf:
            // Redis reads the largest ones as negative numbers.
            return .value(LuaValue(Int(truncatingIfNeeded: try unsigned(1 << Int(type - 0xcc)))))
        case 0xd0...0xd3:
            let size = 1 << Int(type - 0xd0)
            let bits = Int64(truncatingIfNeeded: try unsigned(size))
            let shift = Int64(64 - size * 8)
            return .value(LuaValue(Int((bits << shift) >> shift)))
        case 0xd9...0xdb: return try string(Int(try unsigned(1 << Int(type - 0xd9))))
        case 0xdc, 0xdd: return .container(count: Int(try unsigned(type == 0xdc ? 2 : 4)), isArray: true)
        case 0xde, 0xdf: return .container(count: Int(try unsigned(type == 0xde ? 2 : 4)), isArray: false)
        case 0xe0...: return .value(LuaValue(Int(Int8(bitPattern: type))))
        default: throw call.error("Bad data format in input.")
        }
    }

    private mutating func take(_ count: Int) throws(LuaError) -> Slice<UnsafeBufferPointer<UInt8>> {
        guard count <= data.count - position else { throw call.error("Missing bytes in input.") }
        position += count
        return data[position - count..<position]
    }

    private mutating func unsigned(_ size: Int) throws(LuaError) -> UInt64 { NumberBytes.read(try take(size)) }

    private mutating func string(_ count: Int) throws(LuaError) -> Item {
        .value(try call.string(UnsafeBufferPointer(rebasing: try take(count))))
    }
}
