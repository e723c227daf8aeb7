/// A request before it is sent.
struct HTTPMessage {
    /// Callers cannot set these headers, which describe how the client transmits a request. `Accept-Encoding` would
    /// invite responses that it cannot decode.
    private static let own: Set<String> = [
        "accept-encoding", "connection", "content-length", "expect", "host", "keep-alive", "proxy-connection", "te",
        "trailer", "transfer-encoding", "upgrade",
    ]

    private(set) var method: String
    private(set) var target: String
    /// Names are unique, because servers may refuse a request with a duplicate header such as `User-Agent`.
    private let fields: [(name: String, value: String)]
    private(set) var body: [UInt8]

    init(method: String, target: String, fields: [(name: String, value: String)], body: [UInt8]) {
        self.method = method
        self.target = target
        self.body = body
        var chosen = [(name: "User-Agent", value: "vencejo")]
        for field in fields {
            let name = field.name.lowercased()
            chosen.removeAll { $0.name.lowercased() == name }
            let isOneLine = !(name + field.value).utf8.contains { $0 == 0 || $0 == 0x0A || $0 == 0x0D }
            if isOneLine, !HTTPMessage.own.contains(name) { chosen.append(field) }
        }
        self.fields = chosen
    }

    /// Returns the request that follows a redirect with this status. 302 and 303 lead to a page, such as a login. The
    /// others say that the URL has changed.
    func redirected(to target: String, by status: UInt16) -> HTTPMessage {
        var next = self
        next.target = target
        if status == 302 || status == 303 { (next.method, next.body) = ("GET", []) }
        return next
    }

    /// The headers in libcurl's notation: `Name:` suppresses a default header, and `Name;` has an empty value.
    ///
    /// - Parameter closing: the connection will not be reused.
    func headerLines(closing: Bool) -> String {
        var lines: String = ""
        lines.reserveCapacity(256)
        for field in fields {
            lines += field.name
            lines += field.value.allSatisfy(\.isWhitespace) ? ";\n" : ": \(field.value)\n"
        }
        lines += "Content-Type:\nExpect:\nProxy-Connection:"
        if closing { lines += "\nConnection: close" }
        return lines
    }
}
