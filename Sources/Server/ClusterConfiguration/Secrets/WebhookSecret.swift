import Primitives

/// The signing keys that a webhook's secret stands for.
struct WebhookSecret {
    private static let prefix = "whsec_"

    private let secret: Secret

    init(_ secret: Secret) { self.secret = secret }

    private var hasPrefix: Bool { secret.text.utf8.starts(with: WebhookSecret.prefix.utf8) }

    var isInvalid: Bool { !secret.isEmpty && key == nil }

    /// The base64 after `whsec_`, or else the text itself. Nil if it is missing, too short or malformed.
    var key: [UInt8]? {
        let bytes = Array(secret.text.utf8)
        let key = hasPrefix ? Base64.standard.decode(bytes.dropFirst(WebhookSecret.prefix.count)) : bytes
        return key.flatMap { $0.count >= 16 ? $0 : nil }
    }

    /// What a Standard Webhooks library makes of a secret without `whsec_`: it decodes that as base64 too. Python's
    /// skips other characters and needs no padding. Nil if so little remains that the key could be guessed.
    var libraryKey: [UInt8]? {
        guard !hasPrefix, key != nil else { return nil }
        let digits = secret.text.filter { $0.isASCII && ($0.isLetter || $0.isNumber || "+/".contains($0)) }
        let count = digits.count * 3 / 4
        let filled = digits + String(repeating: "A", count: 4 - digits.count % 4)
        return count < 8 ? nil : Base64.standard.decode(filled.utf8).map { Array($0.prefix(count)) }
    }
}
