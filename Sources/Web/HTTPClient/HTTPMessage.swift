/// A request before it is sent.
struct HTTPMessage {
    /// Callers cannot set these headers, which describe how the client transmits a request. `Accept-Encoding` would
    /// invite responses that it cannot decode.
    private static let own: Set<String> = [
        "accept-encoding", "connection", "content-length", "expect", "host", "keep-alive", "proxy-connection", "te",
        "trailer", "transfer-encoding", "upgrade",
    ]

    private var method: String
    private(set) var target: String
    /// Names are unique, because servers may refuse a request with a duplicate header such as `User-Agent`.
    private let fields: [(name: String, value: String)]
    private var body: [UInt8]

    init(method: String, target: String, fields: [(name: String, value: String)], body: [UInt8]) {
        self.method = method
        self.target = target
        self.body = body
        var chosen = [(name: "User-Agent", value: "vencejo")]
        for field in fields {
            let name = field.name.lowercased()
            chosen.removeAll { $0.name.lowercased() == name }
            if !HTTPMessage.own.contains(name) { chosen.append(field) }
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

    func encoded(host: String) -> [UInt8] {
        var head = "\(method) \(target) HTTP/1.1\r\nHost: \(host)\r\n"
        for field in fields { head += "\(field.name): \(field.value)\r\n" }
        if method != "GET" { head += "Content-Length: \(body.count)\r\n" }
        return Array((head + "\r\n").utf8) + body
    }
}
