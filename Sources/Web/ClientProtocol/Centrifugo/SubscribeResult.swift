/// The outcome of a subscribe command, or of one server-side subscription of a connect command.
package struct SubscribeResult: Equatable, Sendable {
    package var recoverable = false
    package var positioned = false
    /// The room's position. Nil if the room has none.
    package var epoch: UInt64?
    package var offset: UInt64 = 0
    /// The publications after the client's position, oldest first.
    package var publications: [OutgoingPublication] = []
    /// No message is missing between the client's position and `publications`.
    package var recovered = false
    package var wasRecovering = false
    /// Confirms the client's offer of `delta`.
    package var hasDeltas = false
    /// The subscription's token expires in `timeToLive` seconds.
    package var expires = false
    package var timeToLive: UInt32 = 0
    /// The application's JSON for the client. Omitted if empty.
    package var data: ArraySlice<UInt8> = []
    /// Our extension: the granted acknowledgement settings.
    package var acknowledgement: AcknowledgementGrant?
    package var map: MapResult?

    package init() {}
}

/// `"ack": {"cursor": …, "window": n, "offset": n}` of a subscribe result: the granted window, and the value of the
/// durable cursor, after which the publications begin.
package struct AcknowledgementGrant: Equatable, Sendable {
    package var cursor: ArraySlice<UInt8>
    package var window: UInt32
    package var offset: UInt64

    package init(cursor: ArraySlice<UInt8> = [], window: UInt32, offset: UInt64 = 0) {
        self.cursor = cursor
        self.window = window
        self.offset = offset
    }
}
