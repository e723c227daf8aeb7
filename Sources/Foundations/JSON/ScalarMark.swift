/// Marks a message whose payload was published in base64 (in the field `b64data`) and is a JSON scalar, such as `123`.
/// The publisher may have meant text that only happens to be valid JSON. So `/ws`, the plain WebSocket protocol, sends
/// a marked payload as it sends other text: as `{"type":"message","content":"123"}` instead of a bare `123` (see
/// `Base64JSON`).
///
/// The mark is whitespace, which JSON parsers skip and nodes of every version carry along. A message's tags are stored
/// as a JSON object, and the mark is inserted just after that object's opening brace. In the external Redis of Redis
/// mode, a message without tags of its own may have the mark at the end of its payload instead.
package enum ScalarMark {
    package static let whitespace: [UInt8] = Array("\t \t".utf8)
    /// The tags of a marked message that has none of its own.
    package static let emptyTags: [UInt8] = Array("{\t \t}".utf8)

    package static func isScalar(_ json: ArraySlice<UInt8>) -> Bool {
        let first = json.first { $0 > UInt8(ascii: " ") }
        return first != UInt8(ascii: "{") && first != UInt8(ascii: "[")
    }
}
