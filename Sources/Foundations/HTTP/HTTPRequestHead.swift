import Primitives

/// The request methods that the gateway distinguishes.
package enum HTTPMethod: UInt8, Sendable {
    case get
    case head
    case post
    case put
    case delete
    case options
    case other
}

/// The head of an HTTP/1.1 request on the gateway's port.
///
/// We use our own small parser instead of a library, because one handler serves a connection from its first byte on,
/// including the upgrade, and the heads are small. It only supports what the gateway needs, and refuses the rest:
/// transfer codings other than chunked, folded headers, bare line breaks and control characters (RFC 9112).
package struct HTTPRequestHead: Sendable {
    let line: HTTPRequestLine
    package let fields: HTTPFields
    /// The length of the body. Nil if there is no body, or if it is sent in chunks.
    package let contentLength: Int?
    /// The body is sent in chunks.
    package let isChunked: Bool
    /// The client waits for `100 Continue` before it sends the body.
    package let expectsContinue: Bool
    /// The length of the head, including the empty line. The body or the next request starts there.
    package let byteCount: Int

    @inline(__always) package var method: HTTPMethod { line.method }
    /// 1 for HTTP/1.1, 0 for HTTP/1.0.
    @inline(__always) package var minorVersion: Int { line.minorVersion }
    /// The path as it was sent, with percent-encoding. It begins with `/`, or is `*` in an OPTIONS request about the
    /// whole server.
    @inline(__always) package var rawPath: ArraySlice<UInt8> { fields.storage[line.path] }
    /// The part after the first `?`, or nil if there is none.
    @inline(__always) package var rawQuery: ArraySlice<UInt8>? {
        guard let query = line.query else { return nil }
        return fields.storage[query]
    }

    /// The length of the body if it is short, and has arrived together with the head. Otherwise 0.
    @inline(__always) package var shortBodyCount: Int {
        let length = contentLength ?? 0
        return length <= fields.messageCount &- byteCount ? length : 0
    }

    /// The whole body, unless it needs an `HTTPBodyReader`.
    @inline(__always) package var shortBody: ArraySlice<UInt8>? {
        hasBody && shortBodyCount == 0 ? nil : fields.storage[byteCount..<byteCount &+ shortBodyCount]
    }

    /// True if another request may follow on this connection. HTTP/1.0 clients have to ask for this.
    @inline(__always) package var isKeepAlive: Bool {
        if fields.hasToken("close", in: "connection") { return false }
        return minorVersion == 1 || fields.hasToken("keep-alive", in: "connection")
    }

    /// Returns the part after `scheme` in `Authorization`, or nil if the header is missing or has another scheme.
    package func credentials(_ scheme: String) -> ArraySlice<UInt8>? {
        guard let value = fields.first("authorization"), let blank = value.firstIndex(where: Octet.isBlank),
            Octet.equalsIgnoringCase(value[..<blank], scheme)
        else { return nil }
        return Octet.trimmed(value[blank...])
    }

    @inline(__always) package var hasBody: Bool { isChunked || contentLength ?? 0 > 0 }

    /// Returns the decoded path. Control characters are refused, even if encoded, so that the path can be logged.
    package func path() throws(HTTPError) -> String {
        let bytes = try PercentDecoding.decode(rawPath, plusIsSpace: false)
        guard !bytes.contains(where: { $0 < 0x20 || $0 == 0x7F }) else { throw .forbiddenText }
        guard let text = String(validating: bytes, as: UTF8.self) else { throw .forbiddenText }
        return text
    }

    /// Returns true if the path is exactly `path`, which must not need percent-encoding.
    package func isPath(_ path: String) -> Bool { Octet.equals(rawPath, path) }

    /// Returns the decoded value of a query parameter (`+` is a space), or nil if it is missing. The only forbidden
    /// control character is NUL, because values may be JSON documents.
    package func queryValue(_ name: String) throws(HTTPError) -> [UInt8]? {
        let values = try queryValues(name)
        guard values.count <= 1 else { throw .duplicateQueryParameter }
        return values.first
    }

    /// Reads a boolean as the usual languages write it into a URL. Nil if it is something else, false if it is missing.
    package func queryFlag(_ name: String) throws(HTTPError) -> Bool? {
        switch String(decoding: try queryValue(name) ?? [], as: UTF8.self).lowercased() {
        case "true", "1", "yes", "on": true
        case "false", "0", "no", "off", "", "null", "none", "undefined": false
        default: nil
        }
    }

    /// Like `queryValue`, for a parameter that may be repeated.
    package func queryValues(_ name: String) throws(HTTPError) -> [[UInt8]] {
        var values: [[UInt8]] = []
        for parameter in QueryParameters(rawQuery ?? []) {
            guard Octet.equals(try PercentDecoding.decode(parameter.name, plusIsSpace: true), name) else { continue }
            let value = try PercentDecoding.decode(parameter.value, plusIsSpace: true)
            guard !value.contains(0), value.withUnsafeBytes(UTF8Text.isValid) else { throw .forbiddenText }
            values.append(Array(value))
        }
        return values
    }
}
