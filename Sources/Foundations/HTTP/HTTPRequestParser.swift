/// Reads the head of one request that arrives in pieces. Use a new parser for each request.
package struct HTTPRequestParser: Sendable {
    /// Browsers send about twenty headers, and each proxy may add up to ten.
    package static let defaultHeaderLimit = 100
    package static let defaultByteLimit = 8192

    private let headerLimit: Int
    private let requiresHost: Bool
    private var scanner: HTTPHeadScanner

    /// `byteLimit` applies to the whole head, including the first line and the empty line. RFC 9112, 3.2, wants servers
    /// to refuse HTTP/1.1 requests without a `Host`.
    package init(
        headerLimit: Int = defaultHeaderLimit,
        byteLimit: Int = defaultByteLimit,
        requiresHost: Bool = true
    ) {
        self.headerLimit = headerLimit
        self.requiresHost = requiresHost
        self.scanner = HTTPHeadScanner(byteLimit: byteLimit)
    }

    /// Returns the head at the start of `buffer`, or nil if it is not complete. Each call must pass all bytes of the
    /// unfinished head again.
    package mutating func parse(_ buffer: UnsafeRawBufferPointer) throws(HTTPError) -> HTTPRequestHead? {
        guard let end = try scanner.end(in: buffer) else { return nil }
        let storage = [UInt8](buffer[..<end])
        let line = storage[..<storage.firstIndex(of: Octet.carriageReturn)!]
        guard let firstSpace = line.firstIndex(of: 0x20), let lastSpace = line.lastIndex(of: 0x20),
            firstSpace < lastSpace
        else { throw .malformedStartLine }
        let method = try HTTPRequestParser.method(line[..<firstSpace])
        let minorVersion = try HTTPVersion.minor(line[(lastSpace + 1)...])
        let target = line[(firstSpace + 1)..<lastSpace]
        let (path, query) = try HTTPRequestParser.split(target, method)
        let fields = try HTTPFields(storage: storage, from: line.endIndex + 2, limit: headerLimit)

        let hosts = fields.count(of: "host")
        if hosts > 1 { throw .duplicateHost }
        if hosts == 0 && minorVersion == 1 && requiresHost { throw .missingHost }
        let isChunked = try HTTPRequestParser.isChunked(fields, minorVersion: minorVersion)
        // Expectations of HTTP/1.0 clients are ignored (RFC 9110, 10.1.1).
        let expectation = minorVersion == 1 ? fields.first("expect") : nil
        if let expectation, !Octet.equalsIgnoringCase(expectation, "100-continue") || fields.count(of: "expect") > 1 {
            throw .unsupportedExpectation
        }
        return HTTPRequestHead(
            method: method,
            target: (path, query),
            minorVersion: minorVersion,
            fields: fields,
            contentLength: try HTTPVersion.contentLength(fields),
            isChunked: isChunked,
            expectsContinue: expectation != nil,
            byteCount: end
        )
    }

    private static func method(_ bytes: ArraySlice<UInt8>) throws(HTTPError) -> HTTPMethod {
        guard !bytes.isEmpty, bytes.count <= 20, bytes.allSatisfy(Octet.isToken) else { throw .malformedStartLine }
        // Methods are case-sensitive (RFC 9110, 9.1).
        if Octet.equals(bytes, "GET") { return .get }
        if Octet.equals(bytes, "POST") { return .post }
        if Octet.equals(bytes, "HEAD") { return .head }
        if Octet.equals(bytes, "OPTIONS") { return .options }
        if Octet.equals(bytes, "PUT") { return .put }
        if Octet.equals(bytes, "DELETE") { return .delete }
        return .other
    }

    /// Returns whether the body is sent in chunks (RFC 9112, 6.1 and 6.3).
    private static func isChunked(_ fields: HTTPFields, minorVersion: Int) throws(HTTPError) -> Bool {
        guard fields.first("transfer-encoding") != nil else { return false }
        let codings = fields.list("transfer-encoding")
        guard codings.allSatisfy({ Octet.equalsIgnoringCase($0, "chunked") }) else { throw .transferEncoding }
        guard codings.count == 1, minorVersion == 1 else { throw .invalidTransferEncoding }
        guard fields.first("content-length") == nil else { throw .lengthAndEncoding }
        return true
    }

    private static func split(
        _ whole: ArraySlice<UInt8>,
        _ method: HTTPMethod
    ) throws(HTTPError) -> (path: ArraySlice<UInt8>, query: ArraySlice<UInt8>?) {
        if method == .options, whole.elementsEqual("*".utf8) { return (whole, nil) }
        let target = try whole.first == UInt8(ascii: "/") ? whole : withoutAuthority(whole)
        for byte in whole {
            // Spaces, non-ASCII bytes and fragments are not allowed in a target. Characters such as `<>"` are accepted,
            // because browsers send them.
            guard byte > 0x20, byte < 0x7F, byte != UInt8(ascii: "#") else { throw .malformedStartLine }
        }
        let root = [UInt8(ascii: "/")][...]
        guard let mark = target.firstIndex(of: UInt8(ascii: "?")) else { return (target.isEmpty ? root : target, nil) }
        return (mark == target.startIndex ? root : target[..<mark], target[(mark + 1)...])
    }

    /// Returns the path and query of a complete URL. Clients send URLs to proxies, but every server must accept them
    /// (RFC 9112, 3.2.2).
    private static func withoutAuthority(_ target: ArraySlice<UInt8>) throws(HTTPError) -> ArraySlice<UInt8> {
        guard !target.isEmpty else { throw .malformedStartLine }
        for scheme in ["http://", "https://", "ws://", "wss://"]
        where Octet.equalsIgnoringCase(target.prefix(scheme.utf8.count), scheme) {
            let rest = target.dropFirst(scheme.utf8.count)
            let end = rest.firstIndex { $0 == UInt8(ascii: "/") || $0 == UInt8(ascii: "?") } ?? rest.endIndex
            guard end > rest.startIndex else { throw .malformedStartLine }
            return rest[end...]
        }
        throw .unsupportedTarget
    }
}

/// The common parts of request and response heads.
enum HTTPVersion {
    /// 0 or 1, from `HTTP/1.0` or `HTTP/1.1`.
    static func minor(_ bytes: ArraySlice<UInt8>) throws(HTTPError) -> Int {
        if Octet.equals(bytes, "HTTP/1.1") { return 1 }
        if Octet.equals(bytes, "HTTP/1.0") { return 0 }
        throw bytes.starts(with: "HTTP/".utf8) ? .unsupportedVersion : .malformedStartLine
    }

    static func contentLength(_ fields: HTTPFields) throws(HTTPError) -> Int? {
        guard let value = fields.first("content-length") else { return nil }
        guard fields.count(of: "content-length") == 1 else { throw .duplicateContentLength }
        // 18 digits always fit into an integer. A list such as "5, 5" is refused.
        guard !value.isEmpty, value.count <= 18 else { throw .invalidContentLength }
        var length = 0
        for byte in value {
            guard byte >= UInt8(ascii: "0"), byte <= UInt8(ascii: "9") else { throw .invalidContentLength }
            length = length * 10 + Int(byte - UInt8(ascii: "0"))
        }
        return length
    }
}
