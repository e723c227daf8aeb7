/// A validated JSON value, as a range of the scanned buffer.
package struct JSONValue: Equatable, Sendable {
    package enum Kind: Sendable {
        case object
        case array
        case string
        case number
        case boolean
        case null
    }

    package let kind: Kind
    /// The whole value. For strings, this includes the quotes.
    package let range: Range<Int>
    /// The value is a string with at least one escape sequence, so it must be unescaped before use.
    package let isEscaped: Bool

    @inlinable init(kind: Kind, range: Range<Int>, isEscaped: Bool = false) {
        self.kind = kind
        self.range = range
        self.isEscaped = isEscaped
    }

    /// The bytes between a string's quotes.
    package var content: Range<Int> { (range.lowerBound &+ 1)..<(range.upperBound &- 1) }
}
