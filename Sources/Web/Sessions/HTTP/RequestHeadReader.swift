import HTTP

/// Reads the head of one request within `limits.http_head`. Where web clients name their rooms, the names, the
/// positions and the token do not count towards that limit, but towards `ClientLimits.roomBytes`.
struct RequestHeadReader {
    private static let paths = ["/sse", "/ws", "/connection/", "/streams/"]
    private static let parameters = ["room=", "token=", "cf_connect=", "last_event_id=", "lastEventId="]

    private let limit: Int
    private let roomBytes: Int
    private var parser: HTTPRequestParser
    /// The head has outgrown the limit.
    private var isLarge = false

    init(_ edge: ClientEdge) {
        (limit, roomBytes) = (edge.configuration.httpHead, edge.context.limits.roomBytes)
        parser = HTTPRequestParser(byteLimit: limit)
    }

    /// See `HTTPRequestParser.parse`.
    mutating func read(_ raw: UnsafeRawBufferPointer, reusing spare: inout SpareHeads) throws(HTTPError)
        -> HTTPRequestHead?
    {
        if !isLarge {
            do throws(HTTPError) {
                return try parser.parse(raw, reusing: &spare)
            } catch {
                let isTooLarge = error == .headTooLarge(limit: limit) || error == .targetTooLong(limit: limit)
                guard isTooLarge, RequestHeadReader.mayNameRooms(raw) else { throw error }
            }
            (isLarge, parser) = (true, HTTPRequestParser(byteLimit: limit + roomBytes))
        }
        guard let head = try parser.parse(raw) else { return nil }
        guard head.byteCount - RequestHeadReader.roomBytes(in: head) <= limit else { throw .headTooLarge(limit: limit) }
        return head
    }

    private static func mayNameRooms(_ raw: UnsafeRawBufferPointer) -> Bool {
        let target = raw.drop { $0 != UInt8(ascii: " ") }.dropFirst()
        return paths.contains { target.starts(with: $0.utf8) }
    }

    private static func roomBytes(in head: HTTPRequestHead) -> Int {
        let headers: [HTTPFieldName] = ["authorization", "last-event-id", "sec-websocket-protocol"]
        var bytes = headers.reduce(0) { $0 + (head.fields.first($1)?.count ?? 0) }
        for pair in head.rawQuery?.split(separator: UInt8(ascii: "&")) ?? [] {
            if parameters.contains(where: { pair.starts(with: $0.utf8) }) { bytes += pair.count + 1 }
        }
        return bytes
    }
}
