import Primitives

/// The URL of an HTTP server, such as `https://example.org:8443/hooks/connect?x=1`.
package struct HTTPURL: Equatable, Sendable {
    package let isSecure: Bool
    /// A host name, or an IP address without brackets.
    package let host: String
    package let port: Int
    /// The path and the query, as they are sent.
    package let target: String
    /// `user:password`, still percent-encoded. It must not be logged.
    package let userInfo: String?

    /// Returns nil for an invalid or unsupported URL. Only HTTP URLs may have a user and password.
    ///
    /// - Parameters:
    ///   - scheme: the scheme without TLS. With TLS, an `s` is appended.
    ///   - plainPort: the port without TLS, if the URL has none.
    package init?(_ text: String, scheme: String = "http", plainPort: Int = 80) {
        guard text.utf8.allSatisfy({ 0x21...0x7E ~= $0 }), let mark = text.firstRange(of: "://") else { return nil }
        switch text[..<mark.lowerBound].lowercased() {
        case scheme + "s": isSecure = true
        case scheme: isSecure = false
        default: return nil
        }
        let rest = text[mark.upperBound...].prefix { $0 != "#" }
        var authority = rest.prefix { $0 != "/" && $0 != "?" }
        let path = rest[authority.endIndex...]
        target = path.hasPrefix("/") ? String(path) : "/" + path
        let at = scheme == "http" ? authority.lastIndex(of: "@") : nil
        userInfo = at.map { String(rest[..<$0]) }
        if let at { authority = authority[at...].dropFirst() }
        var name = authority
        var digits: Substring?
        if authority.hasPrefix("[") {
            guard let end = authority.firstIndex(of: "]") else { return nil }
            name = authority[authority.index(after: authority.startIndex)..<end]
            let after = authority[authority.index(after: end)...]
            guard after.isEmpty || after.hasPrefix(":") else { return nil }
            digits = after.isEmpty ? nil : after.dropFirst()
        } else if let colon = authority.firstIndex(of: ":") {
            name = authority[..<colon]
            digits = authority[authority.index(after: colon)...]
        }
        guard !name.isEmpty, !authority.contains("@") else { return nil }
        host = String(name)
        guard let digits else {
            port = isSecure ? 443 : plainPort
            return
        }
        guard digits.allSatisfy(\.isNumber), let number = Int(digits), 1...65535 ~= number else { return nil }
        port = number
    }

    /// Returns another URL on the same server.
    package func at(_ target: String) -> HTTPURL? {
        HTTPURL("\(isSecure ? "https" : "http")://\(authority)\(target)")
    }

    /// Resolves the target of a redirect: an absolute URL, or a path on this server (RFC 3986, 5.2). Nil if it is
    /// neither.
    package func following(_ location: String) -> HTTPURL? {
        let scheme = isSecure ? "https:" : "http:"
        if location.prefix(while: { $0 != "/" && $0 != "?" && $0 != "#" }).contains(":") { return HTTPURL(location) }
        if location.hasPrefix("//") { return HTTPURL(scheme + location) }
        let path = target.prefix { $0 != "?" }
        let start: Substring
        if location.hasPrefix("/") {
            start = ""
        } else if location.hasPrefix("?") || location.isEmpty {
            start = path
        } else {
            start = path[...(path.lastIndex(of: "/") ?? path.startIndex)]
        }
        return HTTPURL("\(scheme)//\(authority)\(start)\(location)")
    }

    /// The scheme, the host and the port, even if that is the default one.
    package var origin: String { "\(isSecure ? "https" : "http")://\(bracketedHost):\(port)" }

    /// The value of the `Authorization` header for the user and password, if there are any.
    package var basicAuthorization: String? {
        guard let userInfo else { return nil }
        var rest = (userInfo.contains(":") ? userInfo : userInfo + ":")[...]
        var bytes: [UInt8] = []
        while let character = rest.popFirst() {
            let digits = rest.prefix(2).compactMap(\.hexDigitValue)
            if character == "%", digits.count == 2 {
                bytes.append(UInt8(digits[0] * 16 + digits[1]))
                rest = rest.dropFirst(2)
            } else {
                bytes += character.utf8
            }
        }
        return "Basic " + String(decoding: Base64.standard.encode(bytes), as: UTF8.self)
    }

    /// The value of the `Host` header.
    package var authority: String { port == (isSecure ? 443 : 80) ? bracketedHost : "\(bracketedHost):\(port)" }

    private var bracketedHost: String { host.utf8.contains(UInt8(ascii: ":")) ? "[\(host)]" : host }
}
