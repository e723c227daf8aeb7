/// Why a request or response was refused. The connection cannot be used any more, because it is unclear where the next
/// message begins.
package enum HTTPError: Error, Equatable {
    /// NUL or another control character, anywhere in the head.
    case controlCharacter
    /// A carriage return or line feed that is not part of CR LF.
    case bareLineBreak
    case malformedStartLine
    case unsupportedVersion
    /// The request target is neither a path nor a complete URL. The authority form is only for proxies.
    case unsupportedTarget
    case malformedHeader
    /// A header continued on the next line (RFC 9112, 5.2).
    case obsoleteFolding
    case tooManyHeaders(limit: Int)
    case headTooLarge(limit: Int)
    /// The limit was reached within the first line.
    case targetTooLong(limit: Int)
    case missingHost
    case duplicateHost
    case invalidContentLength
    /// Content-Length occurs more than once. This is refused even with equal values, because it can be used to smuggle
    /// requests past proxies.
    case duplicateContentLength
    /// A transfer coding other than chunked.
    case transferEncoding
    /// Chunked twice, or in an HTTP/1.0 request, so the end of the body is unclear.
    case invalidTransferEncoding
    /// Content-Length and Transfer-Encoding in one request, which also allows request smuggling (RFC 9112, 6.1).
    case lengthAndEncoding
    case malformedChunk
    /// The chunks of a body exceed the limit.
    case bodyTooLarge(limit: Int)
    /// Chunk extensions and trailers exceed the limit.
    case trailersTooLarge(limit: Int)
    case unsupportedExpectation
    /// `%` without two hexadecimal digits.
    case malformedPercentEncoding
    /// The decoded text is not UTF-8, or contains a forbidden control character.
    case forbiddenText
    /// A requested query parameter occurs twice.
    case duplicateQueryParameter

    /// The status of the response that refuses the request.
    package var status: HTTPStatus {
        switch self {
        case .unsupportedVersion: .versionNotSupported
        case .tooManyHeaders, .headTooLarge, .trailersTooLarge: .headersTooLarge
        case .bodyTooLarge: .contentTooLarge
        case .targetTooLong: .uriTooLong
        case .transferEncoding: .notImplemented
        case .unsupportedExpectation: .expectationFailed
        default: .badRequest
        }
    }

    /// A short reason for the response body and the log. It never contains data from the peer.
    package var reason: String {
        switch self {
        case .controlCharacter: "control character in head"
        case .bareLineBreak: "bare CR or LF"
        case .malformedStartLine: "malformed start line"
        case .unsupportedVersion: "HTTP version not supported"
        case .unsupportedTarget: "the request target must be a path"
        case .malformedHeader: "malformed header"
        case .obsoleteFolding: "folded header"
        case .tooManyHeaders(let limit): "more than \(limit) headers"
        case .headTooLarge(let limit): "the head's limit is \(limit) bytes"
        case .targetTooLong: "request target too long"
        case .missingHost: "missing Host"
        case .duplicateHost: "duplicate Host"
        case .invalidContentLength: "invalid Content-Length"
        case .duplicateContentLength: "duplicate Content-Length"
        case .transferEncoding: "only chunked Transfer-Encoding is supported"
        case .invalidTransferEncoding: "invalid Transfer-Encoding"
        case .lengthAndEncoding: "both Content-Length and Transfer-Encoding"
        case .malformedChunk: "malformed chunk"
        case .bodyTooLarge(let limit): "the body's limit is \(limit) bytes"
        case .trailersTooLarge: "chunk extensions or trailers too large"
        case .unsupportedExpectation: "expectation not supported"
        case .malformedPercentEncoding: "malformed percent-encoding"
        case .forbiddenText: "forbidden text in target"
        case .duplicateQueryParameter: "duplicate query parameter"
        }
    }
}
