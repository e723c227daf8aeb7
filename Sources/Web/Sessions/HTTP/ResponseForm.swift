import WebSocket

/// The parts of an HTTP response that depend on the form of the request, and not on its result.
struct ResponseForm {
    /// The connection stays open after the response.
    var keepsAlive = false
    /// HTTP/1.0 clients have to be told that the connection stays open.
    var isHTTP10 = false
    /// The request was a HEAD.
    var omitsBody = false
    /// Errors are sent with status 200, because Centrifugo's client libraries only read code and message then.
    var hasErrorsInBody = false
    /// The origin of the page that may read the response (CORS).
    var origin: String?

    init() {}

    init(_ head: HTTPRequestHead) {
        keepsAlive = head.isKeepAlive
        isHTTP10 = head.minorVersion == 0
        omitsBody = head.method == .head
    }
}
