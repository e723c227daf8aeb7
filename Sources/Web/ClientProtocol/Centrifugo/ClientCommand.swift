import Primitives

/// A command of the Centrifugo client protocol v2. Its byte slices share the frame's storage, so copy whatever has to
/// outlive the frame.
package struct ClientCommand: Equatable, Sendable {
    /// Indirect, because requests are large, and a command is passed on many times.
    package indirect enum Method: Equatable, Sendable {
        /// The empty command `{}`, which answers the server's ping.
        case pong
        case connect(ConnectRequest)
        case subscribe(SubscribeRequest)
        case unsubscribe(channel: ArraySlice<UInt8>)
        /// Its request is in `ClientCommand.publish`.
        case publish
        case history(HistoryRequest)
        case presence(channel: ArraySlice<UInt8>, PageRequest = PageRequest())
        case presenceStats(channel: ArraySlice<UInt8>)
        case rpc(method: ArraySlice<UInt8>, data: ArraySlice<UInt8>)
        /// A message without a reply. Its `id` is 0.
        case send(data: ArraySlice<UInt8>)
        case refresh(token: ArraySlice<UInt8>)
        case subRefresh(channel: ArraySlice<UInt8>, token: ArraySlice<UInt8>)
        /// A ping from the client, answered with an empty result. SDKs of protocol v2 no longer send it.
        case ping
        /// Our extension: the client has processed everything up to `position`.
        case acknowledge(channel: ArraySlice<UInt8>, position: StreamPosition)
        /// Our extension: the client failed to process the message at `position`, and has processed all before it.
        case refuse(channel: ArraySlice<UInt8>, position: StreamPosition, reason: ArraySlice<UInt8>)
        /// A malformed command. Reply with the error. `id` is 0 if it has no usable one.
        case invalid(ClientError)
    }

    /// The maximum length of the reason in a `nack`, in bytes.
    static let reasonLimit = 1024

    /// The number that the reply repeats. 0 for `pong` and `send`.
    package internal(set) var id: UInt32 = 0
    package internal(set) var method = Method.pong
    /// Empty for other methods. It is decoded in place, because it is the most frequent request by far.
    package internal(set) var publish = PublishRequest()

    /// The channel that the command is about, if any.
    package var channel: ArraySlice<UInt8>? {
        switch method {
        case .subscribe(let request): request.channel
        case .publish: publish.channel
        case .history(let request): request.channel
        case .unsubscribe(let channel), .presence(let channel, _), .presenceStats(let channel),
            .subRefresh(let channel, _),
            .acknowledge(let channel, _), .refuse(let channel, _, _):
            channel
        case .pong, .connect, .rpc, .send, .refresh, .ping, .invalid: nil
        }
    }
}

extension ClientCommand {
    /// For `ClientFrameDecoder.next(into:)`.
    package static var blank: ClientCommand { ClientCommand() }
    static let missingID = ClientCommand(id: 0, refusedBecause: "a command needs an id, a whole number from 1")

    init(id: UInt32, refusedBecause reason: String) {
        self.init(id: id, method: .invalid(.badRequest(because: reason)))
    }
}

/// The epoch in a client's position.
package enum EpochField: Equatable, Sendable {
    /// Missing or empty.
    case none
    case epoch(UInt64)
    /// A string that this server never issued, so it matches no room's epoch.
    case foreign
}

/// A client's position in a room: it has all messages up to `offset`.
package struct StreamPosition: Equatable, Sendable {
    package var offset: UInt64
    package var epoch: EpochField

    package init(offset: UInt64 = 0, epoch: EpochField = .none) {
        self.offset = offset
        self.epoch = epoch
    }
}

/// The first command of a connection. Missing members are empty.
package struct ConnectRequest: Equatable, Sendable {
    package var token: ArraySlice<UInt8> = []
    /// JSON for the application.
    package var data: ArraySlice<UInt8> = []
    /// The client's positions in its server-side subscriptions, in the order of the frame.
    package var subscriptions: [SubscribeRequest] = []
    package var name: ArraySlice<UInt8> = []
    package var version: ArraySlice<UInt8> = []
    /// Headers that browsers cannot set on a WebSocket request. Names are as sent.
    package var headers: [HeaderField] = []

    package init() {}

    package struct HeaderField: Equatable, Sendable {
        package var name: ArraySlice<UInt8>
        package var value: ArraySlice<UInt8>
    }
}

/// A subscription. Missing members are empty, false or 0.
package struct SubscribeRequest: Equatable, Sendable {
    package var channel: ArraySlice<UInt8> = []
    package var token: ArraySlice<UInt8> = []
    /// Send the messages after `position`.
    package var recover = false
    package var position = StreamPosition()
    /// If `position` cannot be continued, fail the subscription with 112 instead of starting at the end of the room.
    package var rejectsUnrecovered = false
    /// Send join and leave events, if the channel has them enabled.
    package var wantsJoinLeave = false
    /// The client offers to decode Fossil deltas.
    package var wantsDeltas = false
    /// Our extension, from `data`: catch up with whole messages instead of their changes.
    package var isFolded = false
    /// Likewise: only get the changes to messages that have passed the filter.
    package var filtersChanges = false
    /// Likewise: whether a channel that ends in `*` stands for all rooms with that prefix. Nil if it does not say.
    package var isPrefix: Bool?
    /// JSON for the application.
    package var data: ArraySlice<UInt8> = []
    /// Our extension: at-least-once delivery with acknowledgements.
    package var acknowledgement: AcknowledgementRequest?
    package var map = MapRequest()
    package var filter: TagFilter.Requested?
    /// Unsupported members that would change which messages are sent (other values of `type`). If there are any,
    /// refuse the command with 108. Offers, which the result would confirm, can be ignored.
    package var unsupported: [StaticStringName] = []
}

extension SubscribeRequest {
    /// Reads bit 1 of `flag`. The other bits are offers that the result would confirm, such as numbers instead of
    /// names.
    static func rejectsUnrecovered(_ flag: UInt64) -> Bool { flag & 2 != 0 }
}

/// `"ack": {"cursor": "name", "window": n, "shared": true}` of a subscribe command.
package struct AcknowledgementRequest: Equatable, Sendable {
    /// The name of the durable cursor. Empty for acknowledgements that only last as long as the session.
    package var cursor: ArraySlice<UInt8> = []
    /// The maximum number of unacknowledged publications. 0 selects the server's default.
    package var window: UInt32 = 0
    /// The cursor is shared by all users who set this flag. Otherwise it is private to the client's user.
    package var isShared = false
}

/// A request for a page of a channel's history.
package struct HistoryRequest: Equatable, Sendable {
    package var channel: ArraySlice<UInt8> = []
    /// The maximum number of publications. 0 only asks for the current position, and nil (-1 on the wire) for as many
    /// as the server allows.
    package var limit: Int? = 0
    package var since: StreamPosition?
    package var reverse = false
    /// Our extension.
    package var filter: TagFilter.Requested?
    /// Our extension: each message once, with its changes applied.
    package var isFolded = false
    /// Our extension: only the message with this offset, unless it is 0.
    package var offset: UInt64 = 0
    /// The filter that the server has set for the client. The node fills it in.
    package var serverFilter: TagFilter?
    /// It has come as an `rpc` command, and is answered like one.
    package var isCall = false
}
