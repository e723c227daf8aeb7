/// Reads the format of the functions of `struct`, option by option.
struct StructFormat {
    /// One option, including the effect of its numeric suffix.
    struct Option {
        let letter: UInt8
        /// In bytes. 0: the value decides, or there is none.
        let size: Int
    }

    private let call: LuaCall
    private let text: UnsafeBufferPointer<UInt8>
    private var position = 0
    private(set) var isBigEndian = false
    private var alignment = 1

    private static let integerSizeMax = 32

    init(_ call: LuaCall) throws(LuaError) {
        self.call = call
        text = try call.string(0).buffer
    }

    /// Returns nil at the end of the format or at a NUL byte.
    mutating func next() throws(LuaError) -> Option? {
        guard position < text.count, text[position] != 0 else { return nil }
        try call.charge(2)
        let letter = text[position]
        position += 1
        return Option(letter: letter, size: try size(letter))
    }

    private mutating func size(_ letter: UInt8) throws(LuaError) -> Int {
        switch UnicodeScalar(letter) {
        case "b", "B", "x": return 1
        case "h", "H": return 2
        case "f": return 4
        case "l", "L", "T", "d": return 8
        case "c": return try number(default: 1)
        case "i", "I":
            let size = try number(default: 4)
            if size > StructFormat.integerSizeMax {
                throw call.error("integral size \(size) is larger than limit of \(StructFormat.integerSizeMax)")
            }
            return size
        default: return 0
        }
    }

    private mutating func number(default value: Int) throws(LuaError) -> Int {
        guard position < text.count, Lexer.isDigit(text[position]) else { return value }
        var number = 0
        while position < text.count, Lexer.isDigit(text[position]) {
            number = number * 10 + Int(text[position] - 48)
            if number > Int(Int32.max) { throw call.error("integral size overflow") }
            position += 1
        }
        return number
    }

    /// Returns the padding before an option, so that it begins at a multiple of its size.
    func padding(before option: Option, at place: Int) -> Int {
        if option.size == 0 || option.letter == UInt8(ascii: "c") { return 0 }
        let size = min(option.size, alignment)
        return (size - (place & (size - 1))) & (size - 1)
    }

    /// Applies an option that has no value.
    mutating func control(_ option: Option) throws(LuaError) {
        switch UnicodeScalar(option.letter) {
        case " ": break
        case ">": isBigEndian = true
        case "<": isBigEndian = false
        case "!":
            let number = try number(default: 8)
            if number.nonzeroBitCount != 1 { throw call.error("alignment \(number) is not a power of 2") }
            alignment = number
        default:
            let name = String(decoding: [option.letter], as: UTF8.self)
            throw call.argumentError(0, "invalid format option '\(name)'")
        }
    }
}
