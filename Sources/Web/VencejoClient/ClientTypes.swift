/// A position in a room's history: the client has all messages up to `offset`.
public struct RoomPosition: Equatable, Sendable {
    /// The history that the offset belongs to. A room that is deleted and created again has a new epoch.
    public var epoch: UInt64
    /// The offset of the last message, or 0 before the first one.
    public var offset: UInt64

    /// Creates a position, for example from stored values.
    public init(epoch: UInt64, offset: UInt64) {
        self.epoch = epoch
        self.offset = offset
    }
}

/// Why a request or a connection failed.
public enum ClientFailure: Error, Equatable, Sendable {
    /// The URL does not have the form `ws://host:port/path`.
    case invalidURL(String)
    /// No node could be reached. Contains the error of the last one.
    case unreachable(String)
    /// The node refused the WebSocket upgrade or violated the protocol.
    case protocolViolation(String)
    /// The server replied with an error.
    case server(code: UInt32, message: String, isTemporary: Bool)
    /// The connection ended before the reply. The request may have taken effect.
    case connectionLost
    /// Like `connectionLost`, but the server has given a reason.
    case disconnected(code: UInt16, reason: String)
    /// The server closed the connection without reading the request, so nothing was done.
    case refused(code: UInt16, reason: String)
    /// This client was closed.
    case closed
    /// Too many requests are waiting for replies.
    case tooManyRequests
    /// There was no reply in time. The request may have taken effect.
    case timeout
}

/// A received message.
public struct ReceivedMessage: Equatable, Sendable {
    /// What a publication does, unless it is simply a new message.
    public enum Change: Equatable, Sendable {
        /// The data replaces that of the message at this offset.
        case edit(message: UInt64)
        /// The data is added to the end of the message at this offset.
        case append(message: UInt64)
        /// The message at this offset is removed.
        case remove(message: UInt64)
        /// The data is the new value of a row in a keyed room.
        case setRow(key: String)
        /// A row of a keyed room is removed.
        case removeRow(key: String)
    }

    /// The room that the message was published to.
    public var room: String
    /// 0 in rooms that are not stored.
    public var offset: UInt64
    /// 0 in rooms that are not stored.
    public var epoch: UInt64
    /// The payload: the JSON value that was published. Binary payloads arrive as base64 text.
    public var data: [UInt8]
    /// The id of the message. It stays the same if the message is delivered again.
    public var id: [UInt8]
    /// When the room's owner accepted the message, in milliseconds since 1970.
    public var time: UInt64
    /// The publisher's tags: a JSON object, or empty.
    public var tags: [UInt8]
    /// Nil for a new message.
    public var change: Change?
}

/// The events of a subscription, in order.
public enum ClientEvent: Equatable, Sendable {
    /// The subscription has begun, or continues after a reconnect. If `wasRecovering` is true and `recovered` is false,
    /// messages are missing.
    case subscribed(position: RoomPosition?, wasRecovering: Bool, recovered: Bool)
    case message(ReceivedMessage)
    /// Messages `from...to` are lost for this client.
    case gap(from: UInt64, to: UInt64, reason: String)
    /// The server dropped best-effort messages because this client read too slowly, or the client dropped
    /// messages older than `maxAgeMilliseconds`.
    case dropped(count: UInt64)
    /// The connection has ended. The client reconnects unless `reconnects` is false.
    case disconnected(code: UInt16, reconnects: Bool)
    /// The subscription has failed, or the server has ended it. This is the last event.
    case ended(ClientFailure?)
}

/// The result of a publish.
public struct PublishReceipt: Equatable, Sendable {
    /// The position of the message. Nil in rooms that are not stored, and for a repeated publish whose position is no
    /// longer known.
    public var position: RoomPosition?
    /// The message had already been accepted with the same idempotency key.
    public var isDuplicate: Bool
}

/// A page of a room's history.
public struct HistoryPage: Equatable, Sendable {
    /// The messages in the requested order.
    public var messages: [ReceivedMessage]
    /// The position of the room's newest message.
    public var top: RoomPosition
}

/// Where a subscription begins, and whether it uses acknowledgements.
public struct SubscriptionOptions: Sendable {
    /// Where a subscription begins.
    public enum Start: Equatable, Sendable {
        /// With the next message that is published.
        case now
        /// With the oldest retained message.
        case beginning
        /// After a known position, so that no message is missed.
        case after(RoomPosition)
    }

    /// The client acknowledges the messages that it has processed, and the server only sends a limited number ahead of
    /// that.
    public struct Acknowledgement: Sendable {
        /// The name of a durable cursor. If empty, the acknowledgements only last as long as the session.
        public var cursor: String
        /// The maximum number of unacknowledged messages. 0 selects the server's default.
        public var window: UInt32

        /// Creates the settings. Without a cursor, the position is lost when the session ends.
        public init(cursor: String = "", window: UInt32 = 0) {
            self.cursor = cursor
            self.window = window
        }
    }

    /// Where the subscription begins.
    public var start = Start.now
    /// Nil disables acknowledgements: messages then count as processed when they are sent.
    public var acknowledgement: Acknowledgement?
    /// The maximum number of events that may wait for the reader. If there are more, the subscription ends.
    public var buffer = 65_536
    /// Messages that are older than this when they arrive are reported as `.dropped` instead. It relies on this
    /// machine's clock, and does not apply with `acknowledgement`.
    public var maxAgeMilliseconds: UInt64?

    /// By default, a subscription begins with the next message and uses no acknowledgements.
    public init(start: Start = .now, acknowledgement: Acknowledgement? = nil) {
        self.start = start
        self.acknowledgement = acknowledgement
    }
}

/// The settings of a client.
public struct ClientSettings: Sendable {
    /// The client's name at the server.
    public var name = "vencejo-swift"
    /// The user's token, a JSON Web Token. Nil: the client is a guest.
    public var token: String?
    /// Returns a new token. It is called if `token` is nil, shortly before a token expires, and when a node reports
    /// that it has expired. If it throws, it is called again later.
    public var getToken: (@Sendable () async throws -> String)?
    /// The time limit for connecting to one node, before the next one is tried.
    public var connectMilliseconds: Int64 = 5000
    /// The time limit for a request, including reconnects.
    public var requestMilliseconds: Int64 = 15_000
    /// The range of the random pause between attempts to connect. The upper limit doubles with each attempt.
    public var backoffMilliseconds: ClosedRange<Int64> = 100...5000
    /// If false, the client closes when its first connection does.
    public var reconnects = true
    /// The largest message that the client accepts, in bytes.
    public var maxMessageSize = 16 << 20
    /// The maximum number of requests without a reply. Further ones fail immediately.
    public var requestsInFlight = 65_536
    package var duplicateWindow = DuplicateWindow()

    /// Creates the default settings, which suit most programs.
    public init() {}
}
