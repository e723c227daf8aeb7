/// The head of an HTTP/1.1 response. Used by our own clients.
package struct HTTPResponseHead: Sendable {
    package let status: HTTPStatus
    package let fields: HTTPFields
    /// The length of the body. Nil if the head does not contain it, as with chunks.
    package let contentLength: Int?
    /// The length of the head, including the empty line.
    package let byteCount: Int
}

/// Reads the head of one response that arrives in pieces. The rules are those of `HTTPRequestParser`.
package struct HTTPResponseParser: Sendable {
    private let headerLimit: Int
    private var scanner: HTTPHeadScanner

    package init(
        headerLimit: Int = HTTPRequestParser.defaultHeaderLimit,
        byteLimit: Int = HTTPRequestParser.defaultByteLimit
    ) {
        self.headerLimit = headerLimit
        self.scanner = HTTPHeadScanner(byteLimit: byteLimit)
    }

    /// Returns the head at the start of `buffer`, or nil if it is not complete.
    package mutating func parse(_ buffer: UnsafeRawBufferPointer) throws(HTTPError) -> HTTPResponseHead? {
        let buffer = ByteRun(buffer)
        guard let outline = try scanner.scan(buffer) else { return nil }
        let line = buffer.part(0, outline.startLineEnd)
        guard line.count >= 12, line[8] == 0x20, line.count == 12 || line[12] == 0x20 else { throw .malformedStartLine }
        _ = try HTTPVersion.minor(line.part(0, 8))
        var code: UInt16 = 0
        for byte in line.buffer[9..<12] {
            guard byte >= UInt8(ascii: "0"), byte <= UInt8(ascii: "9") else { throw .malformedStartLine }
            code = code * 10 + UInt16(byte - UInt8(ascii: "0"))
        }
        guard code >= 100 else { throw .malformedStartLine }
        var none = SpareHeads()
        let fields = try HTTPFields(buffer.part(0, outline.byteCount), outline, limit: headerLimit, reusing: &none)
        return HTTPResponseHead(
            status: HTTPStatus(code),
            fields: fields,
            contentLength: try fields.contentLength(),
            byteCount: outline.byteCount
        )
    }
}
