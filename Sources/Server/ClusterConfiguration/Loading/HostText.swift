import Primitives

/// Checks hosts in the configuration. A host must be a name or an address, without a scheme or a port.
enum HostText {
    static let addressForm = "must be host:port, [address]:port or a bare host"

    /// Splits a host from its optional port. Returns nil if either is invalid.
    static func split(_ text: String) -> (host: String, port: Int?)? {
        var (host, port) = (text[...], Substring())
        if text.hasPrefix("[") {
            guard let end = text.firstIndex(of: "]") else { return nil }
            host = text[..<end].dropFirst()
            port = text[end...].dropFirst()
            guard IPAddress(host) != nil, port.isEmpty || port.hasPrefix(":") else { return nil }
        } else if let colon = text.firstIndex(of: ":") {
            if colon == text.lastIndex(of: ":") {
                host = text[..<colon]
                port = text[colon...]
            } else if IPAddress(text) == nil {
                return nil
            }
        }
        guard !host.isEmpty, refusal(String(host)) == nil else { return nil }
        if port.isEmpty { return (String(host), nil) }
        guard let number = Int(port.dropFirst()), (1...65535).contains(number) else { return nil }
        return (String(host), number)
    }

    /// Returns why `text` is invalid, or nil if it is valid.
    static func refusal(_ text: String) -> String? {
        let colons = text.utf8.count { $0 == UInt8(ascii: ":") }
        if text.contains("://") { return "must be a bare host, without \"\(text.prefix(while: { $0 != "/" }))//\"" }
        if colons == 1, let port = text.split(separator: ":").last, port.allSatisfy(\.isNumber) {
            return "must be a host without a port; ports have their own settings, such as gateway_port"
        }
        if text.hasPrefix("[") { return "must be an address without brackets" }
        let isAddress = colons > 1
        let isPlain = text.utf8.allSatisfy { byte in
            switch byte {
            case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
                UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "."), UInt8(ascii: "-"), UInt8(ascii: "_"):
                true
            case UInt8(ascii: ":"), UInt8(ascii: "%"): isAddress
            default: false
            }
        }
        guard isPlain else { return "must be a host name or an IP address" }
        let parts = text.split(separator: ".", omittingEmptySubsequences: false)
        if !isAddress, parts.allSatisfy({ !$0.isEmpty && $0.allSatisfy(\.isNumber) }) {
            guard parts.count == 4, parts.allSatisfy({ UInt8($0) != nil }) else {
                return "is not an IP address: it needs four numbers up to 255"
            }
        }
        return nil
    }
}
