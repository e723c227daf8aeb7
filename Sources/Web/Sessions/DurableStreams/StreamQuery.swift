import HTTP
import Rooms

/// Where a read of a stream starts.
enum StreamOffset: Hashable {
    /// At the oldest retained message.
    case beginning
    case now
    case after(epoch: UInt64, offset: UInt64)

    /// The position before the first message, in any epoch. That of an unused room can still change.
    static let start = Position(epoch: 0, offset: 0)

    init(_ position: Position) { self = .after(epoch: position.epoch, offset: position.offset) }

    init?(_ text: ArraySlice<UInt8>) {
        if text.elementsEqual("-1".utf8) {
            self = .beginning
        } else if text.elementsEqual("now".utf8) {
            self = .now
        } else if let position = PositionText.parse(text) {
            self.init(position)
        } else {
            return nil
        }
    }

    static func text(_ position: Position) -> String {
        var text: [UInt8] = []
        text.reserveCapacity(40)
        PositionText.append(position, to: &text)
        return String(decoding: text, as: UTF8.self)
    }
}

/// The parameters of a GET or HEAD request for a stream.
struct StreamQuery {
    enum Mode {
        case metadata
        case catchUp
        case longPoll
        case events
    }

    private(set) var mode = Mode.metadata
    private(set) var offset = StreamOffset.now
    /// The `Stream-Cursor` that the client echoes, or 0.
    private(set) var cursor: UInt64 = 0

    var isLive: Bool { mode == .longPoll || mode == .events }

    /// The query of a HEAD request.
    init() {}

    /// - Parameter isStrict: live reads need an offset. The protocol says so, but its Python client may omit it.
    init(_ request: HTTPRequest, isStrict: Bool) throws(StreamFailure) {
        let head = request.head
        func value(_ name: String) throws(StreamFailure) -> [UInt8]? {
            do { return try head.queryValue(name) } catch { throw StreamFailure(error.status, error.reason) }
        }
        guard head.method == .get else { return }
        switch try value("live").map({ String(decoding: $0, as: UTF8.self) }) {
        case nil, "false": mode = .catchUp
        case "long-poll": mode = .longPoll
        case "sse": mode = .events
        default: throw StreamFailure(.badRequest, "live must be long-poll or sse")
        }
        cursor = try value("cursor").flatMap { StreamProtocol.number($0) } ?? 0
        var text = try value("offset")?[...]
        if mode == .events {
            do { if let resumed = try request.lastEventID() { text = resumed } } catch {
                throw StreamFailure(error.status, error.reason)
            }
        }
        guard let offset = text.map({ StreamOffset($0) }) ?? (isLive && isStrict ? nil : .beginning) else {
            throw StreamFailure(.badRequest, "offset must be -1, now, or the Stream-Next-Offset of an earlier response")
        }
        self.offset = offset
    }
}
