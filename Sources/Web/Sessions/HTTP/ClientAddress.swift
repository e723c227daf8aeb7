import Primitives

/// Finds the addresses of clients behind proxies.
package enum ClientAddress {
    /// Returns the nearest forwarded hop that is not a trusted proxy. Nil if there is none, or if the peer is not
    /// trusted itself. Clients can forge the start of the header, but each proxy appends the address that it sees.
    ///
    /// - Parameters:
    ///   - peer: the address at the other end of the connection.
    ///   - forwarded: the addresses in the request's `X-Forwarded-For`, or else in its `X-Real-IP`.
    package static func find(behind peer: IPAddress?, _ forwarded: [String], proxies: [IPNetwork]) -> String? {
        guard isProxy(peer, among: proxies) else { return nil }
        return forwarded.reversed().lazy.map(bare).first { !isProxy(IPAddress($0), among: proxies) }
    }

    package static func isProxy(_ address: IPAddress?, among proxies: [IPNetwork]) -> Bool {
        address.map { address in proxies.contains { $0.contains(address) } } ?? false
    }

    /// Some proxies append the port.
    private static func bare(_ hop: String) -> String {
        let (bytes, colon) = (hop.utf8, UInt8(ascii: ":"))
        if bytes.first == UInt8(ascii: "[") {
            return String(decoding: bytes.dropFirst().prefix { $0 != UInt8(ascii: "]") }, as: UTF8.self)
        }
        return bytes.count { $0 == colon } == 1 ? String(decoding: bytes.prefix { $0 != colon }, as: UTF8.self) : hop
    }
}
