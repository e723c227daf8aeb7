/// Our extension: a publication changes an earlier message, or is a message with its changes applied.
package struct OutgoingChange: Equatable, Sendable {
    /// `edit`, `append`, `remove` or `folded`.
    package let kind: String
    /// The offset at which the message was published.
    package let message: UInt64
    package let version: UInt64

    package init(kind: String, message: UInt64, version: UInt64) {
        self.kind = kind
        self.message = message
        self.version = version
    }

    /// The publication is a whole message, which a reader may take for a new one.
    var isFolded: Bool { kind == "folded" }

    /// The same for SDKs, which hide unknown fields.
    var tags: [(key: [UInt8], value: [UInt8])] {
        [
            (key: Array("vencejo.change".utf8), value: Array(kind.utf8)),
            (key: Array("vencejo.message".utf8), value: Array(String(message).utf8)),
            (key: Array("vencejo.version".utf8), value: Array(String(version).utf8)),
        ]
    }

    func write(_ fields: inout MessageWriter, _ out: inout [UInt8]) {
        fields.text("kind", 1, kind, &out)
        fields.number("message", 2, message, &out)
        fields.number("version", 3, version, &out)
    }
}
