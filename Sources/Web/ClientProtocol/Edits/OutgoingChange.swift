import Primitives

/// Our extension: a publication changes an earlier message, or is a message with its changes applied.
package struct OutgoingChange: Equatable, Sendable {
    /// `edit`, `append`, `remove` or `folded`.
    package let kind: String
    /// The offset at which the message was published.
    package let message: UInt64
    package let version: UInt64
    /// The publication's tags replace those of the message.
    package var replacesTags = false
    /// For a folded message: when it was last changed, and whether by its `sender` or by a `backend`.
    package var last: Last?

    package struct Last: Equatable, Sendable {
        let time: UInt64
        let editor: String

        package init(time: UInt64, editor: String) {
            self.time = time
            self.editor = editor
        }
    }

    package init(kind: String, message: UInt64, version: UInt64) {
        self.kind = kind
        self.message = message
        self.version = version
    }

    /// The publication is a whole message, which a reader may take for a new one.
    var isFolded: Bool { kind == "folded" }

    /// The same for SDKs, which hide unknown fields. Those without a value do not apply.
    func forEachTag(_ visit: (StaticString, ArraySlice<UInt8>?) -> Void) {
        func tag(_ name: StaticString, _ value: String?) { visit(name, value.map { ArraySlice($0.utf8) }) }
        tag("vencejo.change", kind)
        tag("vencejo.message", String(message))
        tag("vencejo.version", String(version))
        tag("vencejo.new_tags", replacesTags ? "true" : nil)
        tag("vencejo.changed_at", last.map { String($0.time) })
        tag("vencejo.changed_by", last?.editor)
        // It depends on the format: see `OutgoingPublication.write`.
        tag("vencejo.b64data", nil)
    }

    /// Whether a message has one of the tags that describe a change beyond its kind, message and version.
    package static func hasDetails(in tags: ArraySlice<UInt8>) -> Bool {
        !tags.isEmpty
            && MessageWriter.members(of: tags).contains { tag in
                ["vencejo.new_tags", "vencejo.changed_at", "vencejo.changed_by"].contains {
                    tag.key.elementsEqual($0.utf8)
                }
            }
    }

    func write(_ fields: inout MessageWriter, _ out: inout ByteWriter) {
        fields.text("kind", 1, kind, &out)
        fields.number("message", 2, message, &out)
        fields.number("version", 3, version, &out)
        if replacesTags { fields.boolean("new_tags", 4, true, &out) }
        guard let last else { return }
        fields.number("changed_at", 5, last.time, &out)
        fields.text("changed_by", 6, last.editor, &out)
    }
}
