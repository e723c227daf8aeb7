import Primitives

/// How a publication's payload is represented in JSON.
package enum PayloadForm: UInt8, Sendable {
    /// The payload is a JSON value and is sent unchanged.
    case json
    /// Other UTF-8 text, sent as a JSON string.
    case text
    /// Any other bytes, sent as base64 in the member `b64data`.
    case binary

    /// Classifies bytes whose publisher did not say what they are (RESP, binary frames). Text that is also valid JSON,
    /// such as `123`, counts as JSON.
    package static func classify(_ bytes: ArraySlice<UInt8>) -> PayloadForm {
        bytes.withUnsafeBytes { raw in
            if isJSON(raw) { return .json }
            return UTF8Text.isValid(raw) ? .text : .binary
        }
    }

    /// Returns bytes as a JSON value: JSON unchanged, other text as a string, and anything else as a string in base64.
    package static func asJSON(_ bytes: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        var value: [UInt8] = []
        switch classify(bytes) {
        case .json: return bytes
        case .text: JSONWriter.append(text: bytes, to: &value)
        case .binary: JSONWriter.append(text: Base64.standard.encode(Array(bytes))[...], to: &value)
        }
        return value[...]
    }

    package static func isJSON(_ raw: UnsafeRawBufferPointer) -> Bool {
        (try? JSONScanner.validate(raw)) != nil
    }

    /// For payloads that are known not to be JSON.
    package static func classifyOpaque(_ bytes: ArraySlice<UInt8>) -> PayloadForm {
        bytes.withUnsafeBytes(UTF8Text.isValid) ? .text : .binary
    }
}
