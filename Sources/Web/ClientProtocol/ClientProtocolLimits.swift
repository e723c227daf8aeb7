import JSON

/// Limits for the contents of client frames. The WebSocket parser limits the size of the frames themselves.
package struct ClientProtocolLimits: Sendable {
    /// The longest channel name in bytes.
    package var channel = 255
    /// The maximum length of other names in bytes: client name and version, cursor, producer id, idempotency key, RPC
    /// method.
    package var name = 255
    /// The deepest nesting of a message.
    package var depth = JSONScanner.maximumDepth
    /// The largest command of Centrifugo's protocol in bytes.
    package var command = 64 << 20
    /// How much a connection's token and the positions in `connect` may add to that. Both grow with its rooms.
    package var roomBytes = 0
    /// The maximum number of positions in `connect`.
    package var positions = JSONScanner.memberLimit
    package var base64JSON = Base64JSON.auto

    package init() {}
}
