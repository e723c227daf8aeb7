/// Our extension of `presence`: the part of the list that is wanted.
package struct PageRequest: Equatable, Sendable {
    /// What the result of the former page has named. 0 begins the list.
    package var cursor: UInt64
    /// The most members. 0 asks for as many as the server allows.
    package var limit: Int

    package init(cursor: UInt64 = 0, limit: Int = 0) {
        self.cursor = cursor
        self.limit = limit
    }

    /// A cursor is written like an epoch, because JavaScript's numbers have too few digits. Returns nil for a text that
    /// no result has had.
    static func cursor(_ text: ArraySlice<UInt8>) -> UInt64? { text.isEmpty ? 0 : EpochText.parse(text) }

    /// Reads one member.
    mutating func member(_ name: MemberName, _ reader: inout FieldReader) throws(JSONError) {
        switch name {
        case "cursor":
            if let read = PageRequest.cursor(try reader.text()) { cursor = read } else { reader.isBad = true }
        case "limit": limit = Int(try reader.number(limit: UInt64(Int32.max)))
        default: try reader.skip()
        }
    }
}
