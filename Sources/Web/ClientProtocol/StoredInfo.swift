import JSON
import Primitives

/// A client's `info` as logs and peers keep it. That must be JSON, because nodes of every version copy it into JSON
/// frames, but Protobuf clients expect the original bytes of a `b64info`.
///
/// Bytes that are not JSON are therefore kept as a JSON string after leading whitespace that says how to restore them:
/// one tab for text, two for base64.
package enum StoredInfo {
    private static let tab = UInt8(ascii: "\t")

    package static func encode(_ bytes: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        guard !bytes.isEmpty else { return [] }
        switch PayloadForm.classify(bytes) {
        case .json: return json(bytes)
        case .text: return [tab] + PayloadForm.asJSON(bytes)
        case .binary: return [tab, tab] + PayloadForm.asJSON(bytes)
        }
    }

    /// What JSON clients receive.
    package static func json<Bytes: Collection<UInt8>>(_ stored: Bytes) -> Bytes.SubSequence {
        stored.drop { $0 == tab }
    }

    /// Lends what Protobuf clients receive.
    static func withBytes(of stored: UnsafeRawBufferPointer, _ body: (UnsafeRawBufferPointer) -> Void) {
        if stored.first == tab { bytes([UInt8](stored)[...]).withUnsafeBytes(body) } else { body(stored) }
    }

    /// What Protobuf clients receive.
    package static func bytes(_ stored: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        guard stored.first == tab else { return stored }
        return stored.withUnsafeBytes { raw in
            guard let value = try? JSONScanner.validate(raw), value.kind == .string else { return stored }
            let text = JSONScanner(raw).text(value)
            return value.range.lowerBound == 1 ? text[...] : Base64.standard.decode(text)?[...] ?? stored
        }
    }
}
