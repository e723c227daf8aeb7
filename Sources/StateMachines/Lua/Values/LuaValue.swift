/// A value of a running script, in 8 bytes.
///
/// Numbers are stored as they are. All others are bit patterns that no calculation yields as a number: a tag in the
/// upper 16 bits, and the address of an object, or a small number, in the lower 48.
///
/// Strings, tables and functions belong to the interpreter that made them, and live until its next run. Values are
/// neither counted nor freed one by one, so they cost nothing to copy.
package struct LuaValue: BitwiseCopyable, Sendable {
    let bits: UInt64

    @inline(__always)
    init(bits: UInt64) { self.bits = bits }

    /// The kinds that scripts see as `type(x)`.
    package enum Kind: UInt8, CaseIterable, Sendable {
        case `nil`, boolean, userdata, number, string, table, function, thread

        package var name: String {
            switch self {
            case .nil: "nil"
            case .boolean: "boolean"
            case .userdata: "userdata"
            case .number: "number"
            case .string: "string"
            case .table: "table"
            case .function: "function"
            case .thread: "thread"
            }
        }
    }

    // MARK: Tags

    /// Everything below is a number. Processors give 0xFFF8… or 0x7FF8… for NaN.
    static let firstTagged: UInt64 = 0xfff9 << 48
    private static let userdataTag: UInt64 = 0xfffa
    private static let stringTag: UInt64 = 0xfffb
    private static let tableTag: UInt64 = 0xfffc
    private static let functionTag: UInt64 = 0xfffd
    private static let threadTag: UInt64 = 0xfffe
    private static let payload: UInt64 = 1 << 48 - 1

    package static let `nil` = LuaValue(bits: firstTagged)
    package static let `false` = LuaValue(bits: firstTagged | 1)
    package static let `true` = LuaValue(bits: firstTagged | 2)

    // MARK: Making values

    /// The sign and the payload of NaN depend on the processor, and are lost here.
    @inline(__always)
    package init(_ number: Double) {
        bits = number.isNaN ? 0x7ff8 << 48 : number.bitPattern
    }

    /// For the results of calculations with numbers that were in values.
    @inline(__always)
    init(calculated number: Double) { bits = number.bitPattern }

    @inline(__always)
    package init(_ number: Int) { bits = Double(number).bitPattern }

    @inline(__always)
    package init(_ condition: Bool) { bits = LuaValue.firstTagged | (condition ? 2 : 1) }

    /// A light userdata: scripts can only compare it and hand it on. `cjson.null` is number 0.
    package init(userdata number: UInt32) { bits = LuaValue.userdataTag << 48 | UInt64(number) }

    @inline(__always)
    package init(_ string: LuaString) { bits = LuaValue.tagged(LuaValue.stringTag, string.body) }

    @inline(__always)
    package init(_ table: LuaTable) { bits = LuaValue.tagged(LuaValue.tableTag, table.body) }

    @inline(__always)
    init(_ function: Function) { bits = LuaValue.tagged(LuaValue.functionTag, function.body) }

    @inline(__always)
    init(_ thread: Coroutine) { bits = LuaValue.tagged(LuaValue.threadTag, thread.body) }

    @inline(__always)
    private static func tagged(_ tag: UInt64, _ object: UnsafeMutableRawPointer) -> UInt64 {
        let address = UInt64(UInt(bitPattern: object))
        assert(address <= payload, "addresses of the heap have 48 bits")
        return tag << 48 | address
    }

    // MARK: Reading values

    @inline(__always)
    package var isNil: Bool { bits == LuaValue.firstTagged }
    @inline(__always)
    package var isNumber: Bool { bits < LuaValue.firstTagged }
    /// All values but nil and false count as true.
    @inline(__always)
    package var isTrue: Bool { bits &- LuaValue.firstTagged > 1 }
    @inline(__always)
    var isString: Bool { bits >> 48 == LuaValue.stringTag }
    @inline(__always)
    var isTable: Bool { bits >> 48 == LuaValue.tableTag }
    @inline(__always)
    var isFunction: Bool { bits >> 48 == LuaValue.functionTag }
    /// True for what the heap has to keep as long as the value is reachable.
    @inline(__always)
    var isObject: Bool { bits >= LuaValue.stringTag << 48 }

    package var kind: Kind {
        if isNumber { return .number }
        switch bits >> 48 {
        case LuaValue.userdataTag: return .userdata
        case LuaValue.stringTag: return .string
        case LuaValue.tableTag: return .table
        case LuaValue.functionTag: return .function
        case LuaValue.threadTag: return .thread
        default: return isNil ? .nil : .boolean
        }
    }

    /// Nil for other kinds. Strings are not converted.
    @inline(__always)
    package var number: Double? {
        guard isNumber else { return nil }
        return asNumber.isNaN ? .nan : asNumber
    }

    /// The number, where the kind is known.
    @inline(__always)
    var asNumber: Double { Double(bitPattern: bits) }

    package var boolean: Bool? {
        switch bits {
        case LuaValue.false.bits: false
        case LuaValue.true.bits: true
        default: nil
        }
    }

    package var userdata: UInt32? {
        bits >> 48 == LuaValue.userdataTag ? UInt32(truncatingIfNeeded: bits) : nil
    }

    @inline(__always)
    package var string: LuaString? { isString ? asString : nil }

    @inline(__always)
    package var table: LuaTable? { isTable ? asTable : nil }

    @inline(__always)
    var function: Function? { isFunction ? asFunction : nil }

    var thread: Coroutine? {
        bits >> 48 == LuaValue.threadTag ? Coroutine(body: object.assumingMemoryBound(to: Coroutine.Body.self)) : nil
    }

    /// The string, where the kind is known.
    @inline(__always)
    var asString: LuaString { LuaString(body: object.assumingMemoryBound(to: LuaString.Body.self)) }

    /// The table, where the kind is known.
    @inline(__always)
    var asTable: LuaTable { LuaTable(body: object.assumingMemoryBound(to: LuaTable.Body.self)) }

    /// The function, where the kind is known.
    @inline(__always)
    var asFunction: Function { Function(body: object) }

    @inline(__always)
    var object: UnsafeMutableRawPointer {
        // An object has an address, and no tagged value has the address 0.
        UnsafeMutableRawPointer(bitPattern: UInt(bits & LuaValue.payload)).unsafelyUnwrapped
    }

    // MARK: Comparing

    /// `rawequal`: without metamethods.
    @inline(__always)
    package static func == (a: LuaValue, b: LuaValue) -> Bool {
        if a.isNumber { return b.isNumber && a.asNumber == b.asNumber }
        if a.bits == b.bits { return true }
        return a.isString && b.isString && a.asString == b.asString
    }
}
