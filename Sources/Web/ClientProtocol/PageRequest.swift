import JSON
import Primitives

/// Our extension of `presence`: which page of the list to return.
package struct PageRequest: Equatable, Sendable {
    /// The cursor from the previous page's result, or 0 for the first page.
    package var cursor: UInt64
    /// The maximum number of members. 0 asks for as many as the server allows.
    package var limit: Int

    package init(cursor: UInt64 = 0, limit: Int = 0) {
        self.cursor = cursor
        self.limit = limit
    }

    /// A cursor is encoded as a string, like an epoch, because JavaScript numbers cannot hold 64 bits. Returns nil for
    /// a string that the server cannot have issued.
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
