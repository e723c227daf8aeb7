/// A TOML document, or a value in it.
package enum TOMLNode: Equatable, Sendable {
    case string(String)
    case integer(Int)
    case float(Double)
    case boolean(Bool)
    /// A date, a time or both, as written.
    case dateTime(String)
    case array([TOMLNode])
    /// Members in the order in which the document first names them. No key appears twice.
    case table([TOMLMember])

    /// Parses a TOML 1.0 document (https://toml.io/en/v1.0.0), whose root is a table.
    ///
    /// For any input, this returns or throws in time proportional to its length. `TOMLBounds` says how much a document
    /// may contain.
    package static func parse(_ text: String) throws(TOMLSyntaxError) -> TOMLNode {
        var parser = TOMLParser(Array(text.utf8))
        return try parser.document()
    }
}

/// A key of a table with its value.
package struct TOMLMember: Equatable, Sendable {
    package let key: String
    package let value: TOMLNode
    /// Where the document first names the key, 1-based. Nil if the member is not from a document.
    package let line: Int?

    package init(key: String, value: TOMLNode, line: Int? = nil) {
        self.key = key
        self.value = value
        self.line = line
    }

    /// The layout of a document is not part of its content.
    package static func == (one: TOMLMember, other: TOMLMember) -> Bool {
        one.key == other.key && one.value == other.value
    }
}

/// What a document may contain. Larger ones are refused.
package enum TOMLBounds {
    /// UTF-8 bytes.
    package static let bytes = 1 << 20
    /// Levels of tables and arrays, whether they come from brackets or from dotted keys.
    package static let depth = 32
    /// Keys, and elements of arrays. Each part of a dotted key counts.
    package static let values = 100_000
}

/// Why a document was refused.
package struct TOMLSyntaxError: Error, Equatable {
    /// 1-based.
    package let line: Int
    /// 1-based, in Unicode scalars.
    package let column: Int
    /// What is wrong and how to write it instead. Never contains a value, because it could be a secret.
    package let reason: String
}
