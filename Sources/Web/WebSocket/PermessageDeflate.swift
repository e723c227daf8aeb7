import HTTP

/// Negotiates permessage-deflate with a client (RFC 7692).
///
/// Messages never refer to earlier ones ("no context takeover"). A publication can therefore be compressed once for all
/// its recipients, and connections keep no window between messages.
package struct PermessageDeflate: Equatable, Sendable {
    /// The server's `Sec-WebSocket-Extensions`.
    package let answer: String
    /// The largest window that the server may use.
    package let windowBits: Int

    /// Accepts the first acceptable offer. Returns nil if there is none.
    static func accept(oneOf offers: [ArraySlice<UInt8>]) -> PermessageDeflate? {
        offers.lazy.compactMap { accept($0) }.first
    }

    /// An offer with an unknown, repeated or invalid parameter must be declined (RFC 7692, 7).
    private static func accept(_ offer: ArraySlice<UInt8>) -> PermessageDeflate? {
        let parts = offer.split(separator: UInt8(ascii: ";"), omittingEmptySubsequences: false).map(Octet.trimmed)
        guard let name = parts.first, Octet.equalsIgnoringCase(name, "permessage-deflate") else { return nil }
        var answer = "permessage-deflate; server_no_context_takeover; client_no_context_takeover"
        var windowBits = 15
        var seen: [String] = []
        for part in parts.dropFirst() {
            let pair = part.split(separator: UInt8(ascii: "="), maxSplits: 1, omittingEmptySubsequences: false)
            let name = String(decoding: Octet.trimmed(pair[0]), as: UTF8.self).lowercased()
            let value = pair.count > 1 ? String(decoding: Octet.trimmed(pair[1]), as: UTF8.self) : nil
            guard !seen.contains(name) else { return nil }
            seen.append(name)
            switch (name, value) {
            case ("server_no_context_takeover", nil), ("client_no_context_takeover", nil): break
            case ("server_max_window_bits", let bits?):
                // The RFC allows 8 bits, but zlib cannot compress with so small a window.
                guard let bits = Int(bits.filter { $0 != "\"" }), (9...15).contains(bits) else { return nil }
                windowBits = bits
                answer += "; server_max_window_bits=\(bits)"
            case ("client_max_window_bits", nil): break
            case ("client_max_window_bits", let bits?):
                guard let bits = Int(bits.filter { $0 != "\"" }), (8...15).contains(bits) else { return nil }
            default: return nil
            }
        }
        return PermessageDeflate(answer: answer, windowBits: windowBits)
    }
}
