import JSON
import Primitives

/// How readers tell a change from a message, and what a message must therefore not look like.
extension MessageBody {
    /// A change as JSON, for readers that get nothing but payloads. Nil for any other message.
    ///
    /// - Parameter room: left out if empty.
    package func notice(at offset: UInt64, in room: ArraySlice<UInt8> = []) -> ArraySlice<UInt8>? {
        guard let change else { return nil }
        var out: [UInt8] = []
        var notice = JSONObjectWriter(&out)
        notice.text("type", "vencejo.change", &out)
        if !room.isEmpty { notice.text("room", room, &out) }
        notice.name("change", &out)
        var fields = JSONObjectWriter(&out)
        fields.text("kind", change.kind.name, &out)
        fields.number("message", change.message, &out)
        fields.number("version", change.version(at: offset), &out)
        fields.end(&out)
        if change.replacesTags { notice.value("new_tags", tags.isEmpty ? ArraySlice("{}".utf8) : tags, &out) }
        if isJSON {
            notice.value("data", payload, &out)
        } else {
            notice.text("b64data", Base64.standard.encode(Array(payload))[...], &out)
        }
        notice.end(&out)
        return out[...]
    }

    /// Whether its tags keep the sender from changing it.
    var isLocked: Bool {
        MessageBody.hasMember(in: tags) { json, name, value in
            json.isText(name, "vencejo.locked") && json.isText(value, "true")
        }
    }

    var imitatesChange: Bool { MessageBody.imitatesChange(tags: tags, payload: payload) }

    /// Whether these are the tags that SDKs get with a change, or the payload is like a notice.
    package static func imitatesChange(tags: ArraySlice<UInt8>, payload: ArraySlice<UInt8>) -> Bool {
        let hasTag = hasMember(in: tags) { json, name, _ in
            json.isText(name, "vencejo.change") || json.isText(name, "vencejo.message")
                || json.isText(name, "vencejo.version")
        }
        return hasTag
            || hasMember(in: payload) { json, name, value in
                json.isText(name, "type") && value.kind == .string && json.isText(value, "vencejo.change")
            }
    }

    private static func hasMember(
        in object: ArraySlice<UInt8>,
        where matches: (JSONScanner, JSONValue, JSONValue) -> Bool
    ) -> Bool {
        object.withUnsafeBytes { (raw: UnsafeRawBufferPointer) -> Bool in
            var scanner = JSONScanner(raw, depthLimit: .max)
            guard (try? scanner.enterObject()) != nil else { return false }
            while let name = try? scanner.nextMember(), let value = try? scanner.value() {
                if matches(scanner, name, value) { return true }
            }
            return false
        }
    }
}
