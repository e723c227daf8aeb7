import ClientProtocol
import HTTP
import Hubs
import Primitives
import Rooms

/// What the responses of the Durable Streams protocol have in common.
enum StreamProtocol {
    static let noStore = (name: "Cache-Control", value: "no-store")
    static let closed = (name: "Stream-Closed", value: "true")

    private static let exposed = """
        Stream-Next-Offset, Stream-Cursor, Stream-Up-To-Date, Stream-Closed, Stream-TTL, Stream-Expires-At, \
        Stream-SSE-Data-Encoding, Producer-Epoch, Producer-Seq, Producer-Expected-Seq, Producer-Received-Seq, ETag, \
        Location, Retry-After
        """

    static func headers(for request: HTTPRequest) -> HTTPHeaders {
        // A stream's content type is chosen by a client, so a browser must never treat a response as a page or embed it
        // in one. `fetch` and `EventSource` follow CORS instead.
        [
            ("X-Content-Type-Options", "nosniff"), ("Content-Security-Policy", "default-src 'none'; sandbox"),
            ("Cross-Origin-Resource-Policy", "same-origin"),
        ] + exposure(to: request)
    }

    /// Lets a page of another origin see the protocol's headers.
    static func exposure(to request: HTTPRequest) -> HTTPHeaders {
        request.origin == nil ? [] : [("Access-Control-Expose-Headers", exposed)]
    }

    static func nextOffset(_ position: Position) -> (name: String, value: String) {
        ("Stream-Next-Offset", StreamOffset.text(position))
    }

    /// Returns the number that gives a client's next poll a URL that no cache has a stale response for. It counts
    /// intervals of 20 seconds since 9 October 2024. Clients that polled together get the same one, and stay together.
    static func cursor(after echoed: UInt64, at time: Timestamp) -> UInt64 {
        max((time - min(time, 1_728_432_000_000)) / 20_000, echoed + 1)
    }

    /// Parses a decimal number that JavaScript can represent exactly.
    static func number(_ text: some Collection<UInt8>) -> UInt64? {
        guard (1...16).contains(text.count), text.allSatisfy({ $0 &- UInt8(ascii: "0") < 10 }) else { return nil }
        let number = text.reduce(UInt64(0)) { $0 * 10 + UInt64($1 - UInt8(ascii: "0")) }
        return number < 1 << 53 ? number : nil
    }
}

/// Why a request for a stream has failed.
struct StreamFailure: Error {
    let status: HTTPStatus
    let message: String
    var headers: HTTPHeaders = []

    static let notFound = StreamFailure(.notFound, "no such stream: create it with PUT")
    static let notStored = StreamFailure(.notFound, "not a stream: the room's namespace keeps no history")

    init(_ status: HTTPStatus, _ message: String, headers: HTTPHeaders = []) {
        self.status = status
        self.message = message
        self.headers = headers
    }

    init(_ refusal: RoomRefusal) {
        self.init(refusal.status, refusal.error.message)
        if !isTemporary { headers = refusal.headers }
    }

    init(_ error: RequestError) {
        switch error {
        case .notStored: self = .notStored
        case .badPosition: self.init(.gone, "the room has started a new history: read again from offset -1")
        case .messageTooLarge: self.init(.contentTooLarge, error.clientError.message)
        case .timeout: self.init(.serviceUnavailable, "timeout: a write may have happened; producers can retry safely")
        default: self.init(ServerCalls.Failure(error.clientError).status, error.clientError.message)
        }
    }

    var isTemporary: Bool { status == .tooManyRequests || status == .serviceUnavailable }

    func send(to request: HTTPRequest) {
        var body: [UInt8] = []
        ServerAPI.appendError(ClientError(code: UInt32(status.rawValue), message: message), to: &body)
        var all = StreamProtocol.headers(for: request) + headers + [StreamProtocol.noStore]
        if isTemporary { all.append(("Retry-After", "1")) }
        request.reject(status, headers: all, body: body)
    }
}
