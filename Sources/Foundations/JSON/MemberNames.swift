/// Reads the names of one object's members, and refuses a name that occurs twice.
package struct MemberNames {
    /// The position of the opening brace.
    private let start: Int
    private let ignoresCase: Bool
    private let limit: Int
    private var count = 0
    /// One bit for each of `hashes`, so that most names need no search.
    private var filter: UInt64 = 0
    /// Of the first names. Only if one of them matches is the object read again.
    private var hashes = InlineArray<16, UInt32>(repeating: 0)
    /// All names, once there are more than `hashes` holds.
    private var all: Set<[UInt8]>?

    /// - Parameter position: that of a scanner that has just entered the object.
    @inline(__always) package init(after position: Int, ignoresCase: Bool, limit: Int) {
        start = position &- 1
        self.ignoresCase = ignoresCase
        self.limit = limit
    }

    /// Returns nil at the end of the object. Otherwise the caller must read the value.
    @inline(never) package mutating func next(_ scanner: inout JSONScanner) throws(JSONError) -> MemberName? {
        guard let token = try scanner.readMemberName() else { return nil }
        guard count < limit else { throw JSONError(.tooManyMembers, at: token.range.lowerBound) }
        let name = MemberName(token, scanner, ignoresCase: ignoresCase)
        let bit: UInt64 = 1 &<< UInt64(name.hash &>> 26)
        if filter & bit != 0 || count >= hashes.count, try isRepeated(name, in: scanner.base) {
            throw JSONError(.duplicateMember, at: token.range.lowerBound)
        }
        if count < hashes.count { hashes[count] = name.hash }
        filter |= bit
        count &+= 1
        return name
    }

    @inline(never)
    private mutating func isRepeated(_ name: MemberName, in base: UnsafeRawBufferPointer) throws(JSONError) -> Bool {
        guard count >= hashes.count else {
            return try (0..<count).contains { hashes[$0] == name.hash } ? earlier(in: base).contains(name) : false
        }
        if all == nil { all = Set(try earlier(in: base).map(\.bytes)) }
        return all?.insert(name.bytes).inserted == false
    }

    private func earlier(in base: UnsafeRawBufferPointer) throws(JSONError) -> [MemberName] {
        var scanner = JSONScanner(base, from: start, depthLimit: .max)
        var names: [MemberName] = []
        try scanner.enterObject()
        while names.count < count, let token = try scanner.nextMember() {
            names.append(MemberName(token, scanner, ignoresCase: ignoresCase))
            _ = try scanner.value()
        }
        return names
    }
}
