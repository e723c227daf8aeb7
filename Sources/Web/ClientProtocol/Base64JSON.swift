import JSON

/// What subscribers receive if the `b64data` of a publish is valid JSON. Some libraries send all JSON that way, and
/// some backends send all text that way, including `123` and `null`.
package enum Base64JSON: Sendable {
    /// The JSON value, except that `/ws` presents a scalar as text, so that every frame is an object or an array.
    case auto
    case value
    case text

    /// The start of the tags of a scalar that arrived in base64.
    private static let mark = Array(ScalarMark.emptyTags.dropLast())

    /// - Parameter request: has the decoded bytes, which are JSON, and its final tags.
    func apply(to request: inout PublishRequest) {
        request.isBinary = self == .text
        guard self == .auto, ScalarMark.isScalar(request.data) else { return }
        request.tags = (Base64JSON.mark + (request.tags.isEmpty ? [UInt8(ascii: "}")] : request.tags.dropFirst()))[...]
    }

    /// Whether the message with these tags is a JSON scalar that arrived in base64.
    package static func isScalar(tags: ArraySlice<UInt8>) -> Bool { tags.starts(with: mark) }

    /// The tags that the publisher has set.
    package static func published(tags: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        tags.count == mark.count + 1 && isScalar(tags: tags) ? [] : tags
    }
}
