import JSON
import Primitives

/// Converts message payloads of the command line.
package enum JSONPayload {
    /// Returns `text` itself if it is a JSON value, or else as a JSON string.
    package static func encode(_ text: String) -> [UInt8] {
        var bytes = Array(text.utf8)
        // Text from a file may begin with a byte order mark.
        if bytes.starts(with: [0xEF, 0xBB, 0xBF]) { bytes.removeFirst(3) }
        if isValue(bytes) { return bytes }
        var quoted: [UInt8] = []
        JSONWriter.append(text: bytes[...], to: &quoted)
        return quoted
    }

    /// Returns `text` as a JSON string literal.
    package static func quote(_ text: String) -> String {
        var quoted: [UInt8] = []
        JSONWriter.append(text: Array(text.utf8)[...], to: &quoted)
        return String(decoding: quoted, as: UTF8.self)
    }

    /// Returns an epoch as the client protocol writes it.
    package static func epoch(_ epoch: UInt64) -> String { String(epoch, radix: 16) }

    private static func isValue(_ bytes: [UInt8]) -> Bool {
        bytes.withUnsafeBytes { raw in (try? JSONScanner.validate(raw)) != nil }
    }
}
