/// The header that a proxy sends ahead of the client's data: the PROXY protocol, version 1 or 2.
/// Source: https://www.haproxy.org/download/3.0/doc/proxy-protocol.txt
package struct ProxyHeader: Equatable, Sendable {
    /// In bytes.
    package let length: Int
    /// Nil for the proxy's own connections, such as health checks.
    package let client: Client?

    package struct Client: Equatable, Sendable {
        package let address: String
        package let port: Int
    }

    package struct Malformed: Error {}

    private static let first = Array("PROXY ".utf8)
    private static let second: [UInt8] = [13, 10, 13, 10, 0, 13, 10, 81, 85, 73, 84, 10]
    /// Including CR LF.
    private static let lineMax = 107

    /// Returns nil if more bytes are needed.
    package static func parse(_ bytes: UnsafeRawBufferPointer) throws(Malformed) -> ProxyHeader? {
        if bytes.starts(with: second.prefix(bytes.count)) { return try parseSecond(bytes) }
        guard bytes.starts(with: first.prefix(bytes.count)) else { throw Malformed() }
        guard let end = bytes.firstIndex(of: 10) else {
            if bytes.count >= lineMax { throw Malformed() }
            return nil
        }
        guard end < lineMax, bytes[end - 1] == 13 else { throw Malformed() }
        let words = String(decoding: bytes[..<(end - 1)], as: UTF8.self).split(separator: " ")
        if words.count >= 2, words[1] == "UNKNOWN" { return ProxyHeader(length: end + 1, client: nil) }
        guard words.count == 6, words[1] == "TCP4" || words[1] == "TCP6", let port = UInt16(words[4]) else {
            throw Malformed()
        }
        return ProxyHeader(length: end + 1, client: Client(address: String(words[2]), port: Int(port)))
    }

    private static func parseSecond(_ bytes: UnsafeRawBufferPointer) throws(Malformed) -> ProxyHeader? {
        guard bytes.count >= 16 else { return nil }
        func number(_ index: Int) -> Int { Int(bytes[index]) << 8 | Int(bytes[index + 1]) }
        let length = 16 + number(14)
        guard bytes[12] == 0x20 || bytes[12] == 0x21 else { throw Malformed() }
        guard bytes.count >= length else { return nil }
        switch (bytes[12], bytes[13]) {
        case (0x21, 0x11) where length >= 28:
            let address = bytes[16..<20].map(String.init).joined(separator: ".")
            return ProxyHeader(length: length, client: Client(address: address, port: number(24)))
        case (0x21, 0x21) where length >= 52:
            let groups = (0..<8).map { String(number(16 + 2 * $0), radix: 16) }
            return ProxyHeader(
                length: length,
                client: Client(address: groups.joined(separator: ":"), port: number(48))
            )
        case (0x21, 0x11), (0x21, 0x21): throw Malformed()
        default: return ProxyHeader(length: length, client: nil)
        }
    }
}
