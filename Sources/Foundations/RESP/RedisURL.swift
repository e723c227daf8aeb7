import Primitives

/// The URL of a Redis server, with credentials: `redis://[[user]:password@]host[:port][/database][?name=value&…]`.
/// Source: the provisional URI schemes `redis` and `rediss` at IANA, as redis-py's `from_url` reads them.
package struct RedisURL: Equatable, Sendable {
    package var host = "localhost"
    package var port = 6379
    /// If it is empty, the server's default user.
    package var user = ""
    /// If it is empty, no AUTH is sent.
    package var password = ""
    /// Nil if the URL names none.
    package private(set) var namedDatabase: Int?
    package var database: Int { namedDatabase ?? 0 }
    /// True for `rediss`.
    package var isTLS = false
    /// The parameters after the `?`, except for `db`, `username` and `password`, which set the properties above.
    package private(set) var parameters: [Parameter] = []

    package struct Parameter: Equatable, Sendable {
        package var name: String
        package var value: String
    }

    package init() {}

    /// Why a string is not a valid URL. The reason never quotes the string, which may contain a password.
    package struct Malformed: Error, Equatable, Sendable {
        package let reason: String

        package init(reason: String) { self.reason = reason }
    }

    package init(_ text: String) throws(Malformed) {
        var rest: Substring
        if text.hasPrefix("redis://") {
            rest = text.dropFirst(8)
        } else if text.hasPrefix("rediss://") {
            rest = text.dropFirst(9)
            isTLS = true
        } else {
            throw Malformed(reason: "must begin with redis:// or rediss://")
        }
        guard !rest.contains("#") else {
            throw Malformed(reason: "must not have a fragment: write %23 for a # in a password")
        }
        // For the database, the query takes precedence over the path. For credentials, the part before the `@` takes
        // precedence.
        if let mark = rest.firstIndex(of: "?") {
            try readQuery(rest[rest.index(after: mark)...])
            rest = rest[..<mark]
        }
        let parts = rest.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
        var authority = parts[0]
        if let at = authority.lastIndex(of: "@") {
            let credentials = authority[..<at].split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
            authority = authority[authority.index(after: at)...]
            if !credentials[0].isEmpty { user = try RedisURL.decode(credentials[0]) }
            if credentials.count > 1, !credentials[1].isEmpty { password = try RedisURL.decode(credentials[1]) }
            guard !password.isEmpty else { throw Malformed(reason: "names a user without a password") }
        }
        try readAddress(authority)
        if parts.count > 1, !parts[1].isEmpty, namedDatabase == nil { namedDatabase = try RedisURL.number(parts[1]) }
    }

    private static func number(_ text: some StringProtocol) throws(Malformed) -> Int {
        guard let number = Int(text), (0...65535).contains(number), text.allSatisfy(\.isNumber) else {
            throw Malformed(reason: "has a database that is not a number")
        }
        return number
    }

    /// If a name is repeated, the first one counts. Empty values are ignored.
    private mutating func readQuery(_ text: Substring) throws(Malformed) {
        var seen: Set<String> = []
        for pair in text.split(separator: "&") {
            let parts = pair.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            guard parts.count == 2, !parts[1].isEmpty else { continue }
            let name = try RedisURL.decode(parts[0])
            let value = try RedisURL.decode(parts[1][...], plusIsSpace: true)
            guard seen.insert(name).inserted else { continue }
            switch name {
            case "db": namedDatabase = try RedisURL.number(value)
            case "username": user = value
            case "password": password = value
            default: parameters.append(Parameter(name: name, value: value))
            }
        }
    }

    /// Reads `host`, `host:port` or `[v6]:port`.
    private mutating func readAddress(_ text: Substring) throws(Malformed) {
        var name = text
        var number: Substring?
        if text.hasPrefix("[") {
            guard let close = text.firstIndex(of: "]") else { throw Malformed(reason: "has an unclosed bracket") }
            name = text[text.index(after: text.startIndex)..<close]
            let rest = text[text.index(after: close)...]
            if !rest.isEmpty {
                guard rest.hasPrefix(":") else { throw Malformed(reason: "has no port after its address") }
                number = rest.dropFirst()
            }
        } else if let colon = text.lastIndex(of: ":") {
            name = text[..<colon]
            number = text[text.index(after: colon)...]
        }
        if !name.isEmpty { host = String(name) }
        guard !host.contains(where: { $0 == ":" && !text.hasPrefix("[") }) else {
            throw Malformed(reason: "has more than one port")
        }
        if let number {
            guard let value = Int(number), (1...65535).contains(value) else {
                throw Malformed(reason: "has a port outside 1...65535")
            }
            port = value
        }
    }

    /// Decodes percent-encoding (RFC 3986, section 2.1).
    private static func decode(_ text: Substring, plusIsSpace: Bool = false) throws(Malformed) -> String {
        var bytes: [UInt8] = []
        var rest = Array(text.utf8)[...]
        while let byte = rest.popFirst() {
            guard byte == UInt8(ascii: "%") else {
                bytes.append(plusIsSpace && byte == UInt8(ascii: "+") ? UInt8(ascii: " ") : byte)
                continue
            }
            guard let high = rest.popFirst().flatMap(Hex.value), let low = rest.popFirst().flatMap(Hex.value) else {
                throw Malformed(reason: "has an invalid % escape")
            }
            bytes.append(high << 4 | low)
        }
        guard let decoded = String(validating: bytes, as: UTF8.self) else {
            throw Malformed(reason: "has credentials or parameters that are not UTF-8")
        }
        return decoded
    }
}
