import ClientProtocol
import JSON
import NIOCore
import NIOPosix
import Primitives

/// A client of a Vencejo cluster that publishes, subscribes and reads histories. It keeps one connection. If that ends,
/// it connects to another node and continues its subscriptions after their last positions.
///
/// Messages are delivered at least once. Duplicates within a bounded window are dropped.
///
///     let client = try await VencejoClient.connect(["ws://n1.example:8000", "ws://n2.example:8000"])
///     try await client.publish("lobby", Array(#"{"hello":"world"}"#.utf8), idempotencyKey: "order-17")
///     for await event in client.subscribe("lobby", SubscriptionOptions(start: .beginning)) {
///         if case .message(let message) = event { print(String(decoding: message.data, as: UTF8.self)) }
///     }
public final class VencejoClient: Sendable {
    private let core: ClientCore

    private init(core: ClientCore) { self.core = core }

    /// Connects to the first node that answers. `urls` are tried in order: `ws://host:port[/path]` or `wss://…`.
    public static func connect(
        _ urls: [String],
        settings: ClientSettings = ClientSettings()
    ) async throws -> VencejoClient {
        guard !urls.isEmpty else { throw ClientFailure.invalidURL("") }
        let nodes = try urls.map(NodeURL.init)
        let core = ClientCore(urls: nodes, settings: settings, loop: MultiThreadedEventLoopGroup.singleton.next())
        try await withCheckedThrowingContinuation { (continuation: CheckedContinuation<Void, any Error>) in
            core.loop.execute {
                core.start { result in
                    continuation.resume(with: result.mapError { $0 as any Error })
                }
            }
        }
        return VencejoClient(core: core)
    }

    /// Connects to a single node, which is also the only one used to reconnect.
    public static func connect(_ url: String, settings: ClientSettings = ClientSettings()) async throws
        -> VencejoClient
    {
        try await connect([url], settings: settings)
    }

    /// Subscribes to a room. The stream ends with `.ended`. If the reader falls behind by more than `options.buffer`
    /// events, it ends without this event.
    public func subscribe(_ room: String, _ options: SubscriptionOptions = SubscriptionOptions()) -> AsyncStream<
        ClientEvent
    > {
        let (stream, events) = AsyncStream.makeStream(
            of: ClientEvent.self,
            bufferingPolicy: .bufferingOldest(options.buffer)
        )
        let core = core
        core.loop.execute { core.subscribe(room, options, events) }
        return stream
    }

    /// Unsubscribes from a room and ends its stream of events.
    public func unsubscribe(_ room: String) {
        let core = core
        core.loop.execute { core.unsubscribe(room) }
    }

    /// Publishes a JSON value. If the connection is lost before the answer, a message with an idempotency key is sent
    /// again, and takes effect only once.
    @discardableResult
    public func publish(
        _ room: String,
        _ data: [UInt8],
        idempotencyKey: String = "",
        timeToLiveMilliseconds: UInt64 = 0
    ) async throws -> PublishReceipt {
        try await send(data, to: room, idempotencyKey: idempotencyKey, timeToLive: timeToLiveMilliseconds)
    }

    /// Reads a page of a room's history, oldest first unless `reverse` is true. If `limit` is nil, the server chooses
    /// the size.
    public func history(
        _ room: String,
        since: RoomPosition? = nil,
        limit: Int? = nil,
        reverse: Bool = false
    ) async throws -> HistoryPage {
        try await page(of: room, since: since, limit: limit, reverse: reverse)
    }

    /// Acknowledges all messages of the room up to `position`.
    public func acknowledge(_ room: String, _ position: RoomPosition) async throws {
        let place = #""offset":\#(position.offset),"epoch":"\#(EpochText.of(position.epoch))""#
        _ = try await request(Array(#""ack":{"channel":\#(json: room),\#(place)}}"#.utf8), isRepeatable: false)
    }

    /// Measures one round trip to the node.
    public func ping() async throws -> Duration {
        let start = ContinuousClock.now
        _ = try await request(Array(#""ping":{}}"#.utf8), isRepeatable: false)
        return ContinuousClock.now - start
    }

    /// Returns the number of repeated messages that were dropped.
    public func duplicates() async -> UInt64 {
        let core = core
        return (try? await core.loop.submit { core.duplicates }.get()) ?? 0
    }

    /// Closes the connection and ends all subscriptions.
    public func close() async {
        let core = core
        try? await core.loop.submit { core.close() }.get()
    }

    private func request(_ rest: [UInt8], isRepeatable: Bool) async throws -> ServerMessage.Reply {
        let core = core
        return try await withCheckedThrowingContinuation { continuation in
            core.loop.execute {
                core.request(rest, isRepeatable: isRepeatable) { result in
                    continuation.resume(with: result.mapError { $0 as any Error })
                }
            }
        }
    }
}

extension VencejoClient: RoomCalls {
    package func call(_ method: String, _ fields: [UInt8], isRepeatable: Bool) async throws -> ServerMessage.Reply {
        try await request(Array(#""\#(method)":"#.utf8) + fields + Array("}".utf8), isRepeatable: isRepeatable)
    }
}
