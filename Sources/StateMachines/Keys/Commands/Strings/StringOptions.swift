import Primitives

/// The options of SET and MSETEX.
struct StringOptions {
    /// True for XX, false for NX.
    private(set) var mustExist: Bool?
    private(set) var comparison: StringComparison?
    private(set) var returnsOld = false
    private(set) var expiry = ExpiryOption.unspecified

    init(_ call: Call, from first: Int, mayCompare: Bool) throws(CommandError) {
        var index = first
        while index < call.count {
            if call.isWord(index, "nx"), mustExist != true {
                mustExist = false
            } else if call.isWord(index, "xx"), mustExist != false {
                mustExist = true
            } else if call.isWord(index, "get") {
                returnsOld = true
            } else if mayCompare, comparison == nil, let given = StringComparison(call, at: index) {
                comparison = given
                index += 1
            } else {
                try expiry.read(call, &index, or: .keep)
            }
            index += 1
        }
        if mustExist != nil, comparison != nil { throw .syntax }
    }
}

/// The conditions IFEQ, IFNE, IFDEQ and IFDNE, which compare a string or its digest with an argument.
struct StringComparison {
    private let operand: BorrowedBytes
    private let isDigest: Bool
    private let wantsEqual: Bool

    init?(_ call: Call, at index: Int) {
        isDigest = call.isWord(index, "ifdeq") || call.isWord(index, "ifdne")
        wantsEqual = call.isWord(index, "ifeq") || call.isWord(index, "ifdeq")
        guard isDigest || wantsEqual || call.isWord(index, "ifne"), index + 1 < call.count else { return nil }
        operand = call[index + 1]
    }

    /// A missing value is unequal to everything.
    func holds(for value: Value?) throws(CommandError) -> Bool {
        guard let value else { return !wantsEqual }
        guard let bytes = value.stringBytes else { throw .wrongType }
        guard isDigest else { return bytes.equals(operand) == wantsEqual }
        guard operand.count == 16 else { throw .message("ERR must be exactly 16 hexadecimal characters") }
        return (StringComparison.digest(of: bytes) == operand.map(KeyCommands.lower)) == wantsEqual
    }

    /// Returns 16 hexadecimal digits.
    static func digest(of bytes: [UInt8]) -> [UInt8] { Array(Hex.padded(XXH3.hash(bytes)).utf8) }
}
