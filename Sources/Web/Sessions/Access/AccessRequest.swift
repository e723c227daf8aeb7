import Access
import ClientProtocol
import HTTP
import Hubs
import Primitives
import Rooms

/// Who wants to do what in which room. Every protocol translates its requests into this, for the `RoomGate`.
struct AccessRequest {
    enum Operation {
        /// Following a room, which counts against the connection quota of its namespace.
        case subscribe(ClientConnection)
        /// Reading a room's history or table.
        case read
        /// Following all rooms whose names begin like this one without its final `*`, or without a connection,
        /// listing them. Each room is judged when it comes up: see `RoomGate.pass(for:under:)`.
        case prefix(ClientConnection?)
        case presence
        /// Messages that are accepted or refused together. A write to a stream may have none.
        case publish(count: Int, largest: Int, isKeyed: Bool)
        /// Setting a member's presence data. It counts as a publish, because it may be pushed to the whole room.
        case describeMember
        case listScheduled
        case unschedule
        /// A change that only backends may make, such as removing a room's history.
        case manage

        /// The permission that it needs, and under which it is audited.
        var action: Action {
            switch self {
            case .subscribe, .read, .prefix, .listScheduled: .read
            case .presence: .presence
            case .publish, .describeMember, .unschedule, .manage: .publish
            }
        }
    }

    var identity: Identity
    let operation: Operation
    let room: RoomName
    /// What has admitted the client to the room, beyond the permissions of its identity.
    var grant: RoomGrant.Terms?
    /// How many rooms of its kind the connection has already. Nil unless the request adds another, near the limit.
    var heldRooms: Int?
    /// The client's subscription lets it publish to the room, whatever the namespace says.
    var mayPublish = false
    /// The credentials of a session can be refreshed, so `SessionExpiry` decides when they end.
    var isFromSession = false
    /// Nil unless a publish changes an earlier message.
    var change: ChangeTarget.Kind?
    var isErasure = false
    /// The protocol obeys the `PublishExtras` that a hook adds.
    var takesExtras = false
    /// The caller records the request in the audit log, once it knows the outcome.
    var isAuditedLater = false
    var progress = RoomGate.Progress()

    @inline(__always)
    init(_ identity: Identity, _ operation: Operation, in room: RoomName) {
        self.identity = identity
        self.operation = operation
        self.room = room
    }

    @inline(__always)
    init(_ identity: Identity, publishing request: borrowing PublishRequest) {
        let operation = Operation.publish(count: 1, largest: request.data.count, isKeyed: request.key != nil)
        self.init(identity, operation, in: RoomName(request.channel))
        change = request.target?.kind
    }

    /// What the audit log calls the request. Empty for an ordinary publish or read.
    var auditedOperation: String {
        switch operation {
        case .subscribe, .read, .prefix, .presence, .describeMember: ""
        case .publish(0, _, _): "change_stream"
        case .publish: change.map { "message_" + $0.rawValue } ?? ""
        case .listScheduled: "scheduled"
        case .unschedule: "unschedule"
        case .manage: isErasure ? "message_erase" : "remove"
        }
    }
}

/// A permission for one room, beyond those that the client has anyway.
struct RoomGrant {
    enum Source {
        /// A subscription token, a Pusher signature or a backend's call. It is valid whatever the namespace says.
        case token
        /// The subscribe hook, which is asked only about clients that the namespace's rules admit.
        case hook
    }

    /// What the gate needs of a grant.
    struct Terms {
        let source: Source
        let filter: TagFilter?
    }

    var details = RoomDetails()
    /// When it expires, in milliseconds since 1970. Nil: never.
    var end: Timestamp?
    let source: Source

    var terms: Terms { Terms(source: source, filter: details.filter) }
}

/// Why a client may not read a room or publish to it, in the terms of each kind of protocol.
struct RoomRefusal: Error {
    /// A backend has unsubscribed the client while a hook was deciding.
    static let withdrawn = RoomRefusal(
        ClientError(code: ClientError.permissionDenied.code, message: "the server has ended the subscription"),
        .forbidden
    )

    let error: ClientError
    let status: HTTPStatus
    /// The client's session has to be closed.
    private(set) var disconnect: Disconnect?
    /// Set if a subscription exceeds a limit. Protocols report that like a refusal by the broker.
    private(set) var limit: RequestError?

    init(_ error: ClientError, _ status: HTTPStatus, closing disconnect: Disconnect? = nil) {
        self.error = error
        self.status = status
        self.disconnect = disconnect
    }

    var headers: HTTPHeaders {
        switch status {
        case .unauthorized: [("WWW-Authenticate", "Bearer")]
        case .tooManyRequests, .serviceUnavailable: [("Retry-After", "1")]
        default: []
        }
    }

    init(limit: RequestError) {
        self.init(limit.clientError, .tooManyRequests)
        self.limit = limit
    }

    init(_ refusal: ConnectRefusal) {
        switch refusal.answer {
        case .error(let error): self.init(error, error.isTemporary ? .serviceUnavailable : .forbidden)
        case .disconnect(let disconnect):
            let error = ClientError(code: ClientError.permissionDenied.code, message: disconnect.reason)
            self.init(error, disconnect.reconnects ? .serviceUnavailable : .forbidden, closing: disconnect)
        }
    }
}
