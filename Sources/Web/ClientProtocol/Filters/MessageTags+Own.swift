import JSON
import Primitives

/// The tags that the node itself puts on messages.
extension MessageTags {
    /// Returns the tags with the node's own, which replace any of the same names. Nil only removes one.
    static func setting(
        in published: ArraySlice<UInt8>,
        _ forEachOwn: ((StaticString, ArraySlice<UInt8>?) -> Void) -> Void
    ) -> ArraySlice<UInt8> {
        var out = ByteWriter()
        var object = JSONObjectWriter(&out)
        if !published.isEmpty {
            var members = MessageWriter.members(of: published)
            forEachOwn { name, _ in name.withUTF8Buffer { name in members.removeAll { $0.key.elementsEqual(name) } } }
            for (name, value) in members {
                object.name(text: name[...], &out)
                JSONWriter.append(text: value[...], to: &out)
            }
        }
        forEachOwn { name, value in if let value { object.text(name, value, &out) } }
        object.end(&out)
        return out.take()[...]
    }

    /// Whether the text can be a connection's id. Such a text needs no escapes.
    static func isClientID(_ text: ArraySlice<UInt8>) -> Bool {
        text.count <= 64
            && text.allSatisfy { $0 > 0x20 && $0 < 0x7F && $0 != UInt8(ascii: "\"") && $0 != UInt8(ascii: "\\") }
    }

    /// Returns the tags without this one, and without white space.
    package static func removing(_ name: StaticString, from published: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        setting(in: published) { $0(name, nil) }
    }
}
