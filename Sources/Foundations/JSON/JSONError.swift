/// Why bytes are not valid JSON, and where.
package struct JSONError: Error, Equatable {
    package enum Kind: Sendable {
        case unexpectedEnd
        /// The grammar does not allow the byte at this position.
        case unexpectedByte
        case invalidLiteral
        case invalidNumber
        /// A raw control character inside a string.
        case controlCharacter
        case invalidEscape
        case invalidUTF8
        case tooDeep
        /// The same name occurs twice in an object whose members are read.
        case duplicateMember
        case tooManyMembers
        case trailingBytes
    }

    package let kind: Kind
    /// The offset of the offending byte in the scanned buffer.
    package let position: Int

    package init(_ kind: Kind, at position: Int) {
        self.kind = kind
        self.position = position
    }
}
