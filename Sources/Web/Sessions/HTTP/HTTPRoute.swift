import HTTP

/// An endpoint of the gateway's port: the requests that it takes, and their handler.
final class HTTPRoute {
    typealias Handler = (HTTPRequest) -> Void
    /// Returns what to send with status 200 instead of a refusal, for a client that could not handle its status.
    typealias RefusalAnswer = (HTTPRequest, HTTPStatus, _ reason: String) -> (type: String, body: [UInt8])?

    /// Determines how a node that is full or draining treats the endpoint's clients.
    enum Kind {
        /// The request is answered, and the connection can carry another one.
        case request
        /// The request opens a session. It counts against the rate limits for new connections.
        case session
        /// The same, for clients that cannot follow a redirect. The handler makes such a client reconnect instead.
        case sessionWithoutRedirects(Handler)
        /// The request belongs to a session that was already admitted, so it is always served.
        case sessionInput
    }

    let path: String
    private(set) var isPrefix = false
    /// A bit for each method.
    private let accepted: UInt8
    /// The value of the `Allow` header.
    let allowed: String
    let kind: Kind
    let opensSession: Bool
    let handle: Handler
    var answerRefusal: RefusalAnswer?

    /// - Parameters:
    ///   - methods: a list such as "GET, HEAD".
    ///   - checksMethod: false if the handler refuses other methods itself.
    init(_ path: String, methods: String, checksMethod: Bool = true, _ kind: Kind = .request, handle: @escaping Handler)
    {
        let named = methods.split { !$0.isLetter }.map { HTTPRoute.methods[$0] ?? .other }
        precondition(!named.contains(.other), "unknown method in \(methods)")
        self.path = path
        accepted = checksMethod ? named.reduce(0) { $0 | 1 << $1.rawValue } : .max
        allowed = methods + ", OPTIONS"
        self.kind = kind
        switch kind {
        case .request, .sessionInput: opensSession = false
        case .session, .sessionWithoutRedirects: opensSession = true
        }
        self.handle = handle
    }

    /// Creates the route for all paths that start with `prefix`.
    convenience init(
        prefix: String,
        methods: String,
        checksMethod: Bool = true,
        _ kind: Kind = .request,
        handle: @escaping Handler
    ) {
        self.init(prefix, methods: methods, checksMethod: checksMethod, kind, handle: handle)
        isPrefix = true
    }

    private static let methods: [Substring: HTTPMethod] = [
        "GET": .get, "HEAD": .head, "POST": .post, "PUT": .put, "DELETE": .delete,
    ]

    /// The path as error messages show it.
    var name: String { isPrefix ? path + "*" : path }

    func accepts(_ method: HTTPMethod) -> Bool { accepted & 1 &<< method.rawValue != 0 }
}
