/// Reads the head of one request that arrives in pieces. Use a new parser for each request.
package struct HTTPRequestParser: Sendable {
    /// Browsers send about twenty headers, and each proxy may add up to ten.
    package static let defaultHeaderLimit = 100
    package static let defaultByteLimit = 8192
    /// If no more than this follows a head, the head keeps it, so that a short body needs no allocation of its own.
    private static let shortBodyMax = 4096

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
        var none = SpareHeads()
        return try parse(buffer, reusing: &none)
    }

    package mutating func parse(_ buffer: UnsafeRawBufferPointer, reusing spare: inout SpareHeads) throws(HTTPError)
        -> HTTPRequestHead?
    {
        let buffer = ByteRun(buffer)
        guard let outline = try scanner.scan(buffer) else { return nil }
        let line = try HTTPRequestLine(buffer, end: outline.startLineEnd)
        let following = buffer.count - outline.byteCount
        let kept = outline.byteCount + (following <= HTTPRequestParser.shortBodyMax ? following : 0)
        let fields = try HTTPFields(buffer.part(0, kept), outline, limit: headerLimit, reusing: &spare)

        let hosts = fields.count(of: "host")
        if hosts > 1 { throw .duplicateHost }
        if hosts == 0 && line.minorVersion == 1 && requiresHost { throw .missingHost }
        let isChunked = fields.contains("transfer-encoding")
        if isChunked { try HTTPRequestParser.checkCodings(fields, minorVersion: line.minorVersion) }
        // Expectations of HTTP/1.0 clients are ignored (RFC 9110, 10.1.1).
        let expectsContinue = line.minorVersion == 1 && fields.contains("expect")
        if expectsContinue, !Octet.equalsIgnoringCase(fields.only("expect") ?? [], "100-continue") {
            throw .unsupportedExpectation
        }
        return HTTPRequestHead(
            line: line,
            fields: fields,
            contentLength: try fields.contentLength(),
            isChunked: isChunked,
            expectsContinue: expectsContinue,
            byteCount: outline.byteCount
        )
    }

    /// Throws unless the body is sent in chunks, and in no other way (RFC 9112, 6.1 and 6.3).
    private static func checkCodings(_ fields: HTTPFields, minorVersion: Int) throws(HTTPError) {
        let codings = fields.list("transfer-encoding")
        guard codings.allSatisfy({ Octet.equalsIgnoringCase($0, "chunked") }) else { throw .transferEncoding }
        guard codings.count == 1, minorVersion == 1 else { throw .invalidTransferEncoding }
        guard !fields.contains("content-length") else { throw .lengthAndEncoding }
    }
}
