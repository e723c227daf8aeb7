/// The first line of a request, as places in its head.
struct HTTPRequestLine: Sendable {
    private static let methodBytesMax = 20

    let path: Range<Int>
    let query: Range<Int>?
    let method: HTTPMethod
    let isVersion1: Bool

    var minorVersion: Int { isVersion1 ? 1 : 0 }

    /// - Parameter end: the index of the carriage return that ends the line.
    init(_ head: ByteRun, end: Int) throws(HTTPError) {
        let firstSpace = head.endOfToken(from: 0)
        var lastSpace = end &- 1
        while lastSpace > firstSpace, head[lastSpace] != 0x20 { lastSpace &-= 1 }
        guard firstSpace > 0, firstSpace <= HTTPRequestLine.methodBytesMax, firstSpace < lastSpace,
            head[firstSpace] == 0x20
        else { throw .malformedStartLine }
        method = HTTPRequestLine.method(head.part(0, firstSpace))
        isVersion1 = try HTTPVersion.minor(head.part(lastSpace &+ 1, end)) == 1
        (path, query) = try HTTPRequestLine.split(target: firstSpace &+ 1..<lastSpace, of: method, in: head)
    }

    /// Methods are case-sensitive (RFC 9110, 9.1).
    private static func method(_ name: ByteRun) -> HTTPMethod {
        if name.equals("GET") { return .get }
        if name.equals("POST") { return .post }
        if name.equals("HEAD") { return .head }
        if name.equals("OPTIONS") { return .options }
        if name.equals("PUT") { return .put }
        if name.equals("DELETE") { return .delete }
        return .other
    }

    private static func split(
        target: Range<Int>,
        of method: HTTPMethod,
        in head: ByteRun
    ) throws(HTTPError) -> (path: Range<Int>, query: Range<Int>?) {
        typealias Block = ByteRun.Block
        let (start, end) = (target.lowerBound, target.upperBound)
        if method == .options, head.part(start, end).equals("*") { return (target, nil) }
        let authority = head[start] == UInt8(ascii: "/") ? nil : try authority(of: target, in: head)
        // Spaces, non-ASCII bytes and fragments are not allowed in a target. Characters such as `<>"` are accepted,
        // because browsers send them.
        let forbidden = head.search(from: start) { block in
            (block &- Block(repeating: 0x21) .> Block(repeating: 0x5D)) .| (block .== Block(repeating: 0x23))
        }
        guard forbidden == end else { throw .malformedStartLine }
        let mark = head.search(from: start) { ($0 .== Block(repeating: 0x3F)) .| ($0 .== Block(repeating: 0x20)) }
        let query = mark < end ? mark &+ 1..<end : nil
        guard let authority else { return (start..<mark, query) }
        // A URL without a path means "/", which the end of its "://" provides.
        let root = authority.lowerBound - 1..<authority.lowerBound
        return (authority.upperBound == mark ? root : authority.upperBound..<mark, query)
    }

    /// Finds the host and port in a complete URL. Clients send URLs to proxies, but every server must accept them
    /// (RFC 9112, 3.2.2).
    @inline(never)
    private static func authority(of target: Range<Int>, in head: ByteRun) throws(HTTPError)
        -> Range<Int>
    {
        guard !target.isEmpty else { throw .malformedStartLine }
        for scheme in ["http://", "https://", "ws://", "wss://"] {
            let start = min(target.lowerBound + scheme.utf8.count, target.upperBound)
            guard scheme.withRun(head.part(target.lowerBound, start).equalsIgnoringCase) else { continue }
            let host = (start..<target.upperBound).prefix { !"/?".utf8.contains(head[$0]) }
            guard !host.isEmpty else { throw .malformedStartLine }
            return host
        }
        throw .unsupportedTarget
    }
}

enum HTTPVersion {
    /// 0 or 1, from `HTTP/1.0` or `HTTP/1.1`.
    static func minor(_ bytes: ByteRun) throws(HTTPError) -> Int {
        if bytes.equals("HTTP/1.1") { return 1 }
        if bytes.equals("HTTP/1.0") { return 0 }
        throw bytes.buffer.starts(with: "HTTP/".utf8) ? .unsupportedVersion : .malformedStartLine
    }
}
