/// The bodies of the server API, `POST /api/<method>`, in the format of Centrifugo v6.
///
///     /api/publish     {"channel": …, "data": …, …}       -> {"result": {"offset": n, "epoch": "…"}}
///     /api/broadcast   {"channels": […], "data": …, …}    -> {"result": {"responses": [{"result": …}, …]}}
///     any error                                           -> {"error": {"code": n, "message": "…"}}
///
/// The caller handles `X-API-Key` and the HTTP status. A publish has the same members as in the client protocol.
package enum ServerAPI {
    /// The most channels in one broadcast.
    package static let channelLimit = 1000

    /// Decodes a broadcast into its channels and a publish without a channel. Throws if the body is not exactly one
    /// JSON value. Returns nil if the JSON is not a valid broadcast (bad request, 107). Slices share the storage of
    /// `body`.
    package static func decodeBroadcast(
        _ body: ArraySlice<UInt8>,
        limits: ClientProtocolLimits = ClientProtocolLimits()
    ) throws(JSONError) -> (channels: [ArraySlice<UInt8>], publish: PublishRequest)? {
        try read(body, limits) { (reader) throws(JSONError) in
            var channels: [ArraySlice<UInt8>] = []
            var publish = PublishRequest()
            var payloads = 0
            try reader.object { (reader, name) throws(JSONError) in
                if case "channels" = name {
                    try readChannels(&reader, limits, into: &channels)
                } else if try publish.member(name, &reader, limits) {
                    payloads += 1
                }
            }
            if channels.isEmpty || payloads != 1 || !publish.channel.isEmpty { reader.isBad = true }
            return (channels, publish)
        }
    }

    private static func readChannels(
        _ reader: inout FieldReader,
        _ limits: ClientProtocolLimits,
        into channels: inout [ArraySlice<UInt8>]
    ) throws(JSONError) {
        guard try reader.scanner.peek() == UInt8(ascii: "[") else {
            reader.isBad = true
            return try reader.skip()
        }
        try reader.scanner.enterArray()
        while try reader.scanner.nextElement() {
            let channel = try reader.channel(limit: limits.channel)
            if channels.count < channelLimit { channels.append(channel) } else { reader.isBad = true }
        }
    }

    private static func read<Request>(
        _ body: ArraySlice<UInt8>,
        _ limits: ClientProtocolLimits,
        _ decode: (inout FieldReader) throws(JSONError) -> Request
    ) throws(JSONError) -> Request? {
        try body.withUnsafeBytes { raw -> Result<Request?, JSONError> in
            var reader = FieldReader(raw, frame: body, from: 0, depthLimit: limits.depth)
            do throws(JSONError) {
                let request = try decode(&reader)
                try reader.scanner.expectEnd()
                return .success(reader.isBad ? nil : request)
            } catch {
                return .failure(error)
            }
        }.get()
    }

    /// Appends the result of a publish. `epoch` is nil for rooms without positions.
    package static func appendPublishResult(
        epoch: UInt64?,
        offset: UInt64,
        isDuplicate: Bool = false,
        to out: inout [UInt8]
    ) {
        answer("result", &out) { fields, out in
            ReplyEncoder.writeOutcome(epoch: epoch, offset: offset, isDuplicate: isDuplicate, &fields, &out)
        }
    }

    package static func appendError(_ error: ClientError, to out: inout [UInt8]) { answer("error", &out, error.write) }

    static func answer(_ name: StaticString, _ out: inout [UInt8], _ body: MessageWriter.Body) {
        var answer = MessageWriter(.json, &out)
        // No field number is needed, because the server API only uses JSON.
        answer.message(name, 0, &out, body)
        answer.end(&out)
    }

    /// Appends the result of a broadcast. `append` writes the response for each channel, in the order of the request,
    /// with `appendPublishResult` or `appendError`.
    package static func appendBroadcastResult(
        count: Int,
        to out: inout [UInt8],
        append: (Int, inout [UInt8]) -> Void
    ) {
        JSONWriter.append(literal: "{\"result\":{\"responses\":[", to: &out)
        for index in 0..<count {
            if index > 0 { out.append(UInt8(ascii: ",")) }
            append(index, &out)
        }
        JSONWriter.append(literal: "]}}", to: &out)
    }
}
