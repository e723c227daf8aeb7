/// Negotiates permessage-deflate with a client (RFC 7692).
///
/// Messages never refer to earlier ones ("no context takeover"). A publication can therefore be compressed once for all
/// its recipients, and connections keep no window between messages.
package enum PermessageDeflate {
    /// Returns the server's `Sec-WebSocket-Extensions` for the first acceptable offer, or nil if there is none.
    static func answer(to offers: [ArraySlice<UInt8>]) -> String? {
        for offer in offers {
            if let answer = answer(to: offer) { return answer }
        }
        return nil
    }

    /// An offer with an unknown, repeated or invalid parameter must be declined (RFC 7692, 7).
    private static func answer(to offer: ArraySlice<UInt8>) -> String? {
        let parts = offer.split(separator: UInt8(ascii: ";"), omittingEmptySubsequences: false).map(Octet.trimmed)
        guard let name = parts.first, Octet.equalsIgnoringCase(name, "permessage-deflate") else { return nil }
        var answer = "permessage-deflate; server_no_context_takeover; client_no_context_takeover"
        var seen: [String] = []
        for part in parts.dropFirst() {
            let pair = part.split(separator: UInt8(ascii: "="), maxSplits: 1, omittingEmptySubsequences: false)
            let name = String(decoding: Octet.trimmed(pair[0]), as: UTF8.self).lowercased()
            let value = pair.count > 1 ? String(decoding: Octet.trimmed(pair[1]), as: UTF8.self) : nil
            guard !seen.contains(name) else { return nil }
            seen.append(name)
            switch (name, value) {
            case ("server_no_context_takeover", nil), ("client_no_context_takeover", nil): break
            // Our window has 32 KiB, which is the maximum and zlib's default. Clients that require a smaller one get no
            // compression.
            case ("server_max_window_bits", "15"?), ("server_max_window_bits", "\"15\""?):
                answer += "; server_max_window_bits=15"
            case ("client_max_window_bits", nil): break
            case ("client_max_window_bits", let bits?):
                guard let bits = Int(bits.filter { $0 != "\"" }), (8...15).contains(bits) else { return nil }
            default: return nil
            }
        }
        return answer
    }
}
