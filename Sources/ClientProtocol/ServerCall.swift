/// A method of the server API: the last part of its path.
package enum ServerMethod: String, CaseIterable, Sendable {
    case publish
    case presence
    case presenceStats = "presence_stats"
}

/// What a request to the server API asks for. Its byte slices share the storage of the body.
package enum ServerCall: Equatable, Sendable {
    case publish(PublishRequest)
    case presence(channel: ArraySlice<UInt8>, PageRequest)
    case presenceStats(channel: ArraySlice<UInt8>)
}

extension ServerAPI {
    /// Reads the body of a call. Unknown, missing and mistyped fields are refused by name.
    package static func decode(
        _ method: ServerMethod,
        _ body: ArraySlice<UInt8>,
        limits: ClientProtocolLimits = ClientProtocolLimits()
    ) throws(BodyRefusal) -> ServerCall {
        var page = PageRequest()
        switch method {
        case .publish: return .publish(try decodePublish(body, limits: limits))
        case .presence:
            let fields: KeyValuePairs = ["limit": "a whole number", "cursor": "the cursor in the former page's result"]
            let channel = try readCall(body, limits, fields) { (name, reader) throws(JSONError) in
                try page.member(name, &reader)
            }
            return .presence(channel: channel, page)
        case .presenceStats: return .presenceStats(channel: try readCall(body, limits, [:]) { _, _ in })
        }
    }

    /// Reads a call about one room, and returns the room.
    ///
    /// - Parameters:
    ///   - fields: the other fields, each with what it must be.
    ///   - read: reads one of them.
    private static func readCall(
        _ body: ArraySlice<UInt8>,
        _ limits: ClientProtocolLimits,
        _ fields: KeyValuePairs<String, String>,
        _ read: (MemberName, inout FieldReader) throws(JSONError) -> Void
    ) throws(BodyRefusal) -> ArraySlice<UInt8> {
        let known = [(key: "channel", value: channelForm)] + fields
        var channel: ArraySlice<UInt8> = []
        var problem: String?
        try readBody(body, limits, example: #"{"channel":"news"}"#) { (name, reader) throws(JSONError) in
            let text = String(decoding: reader.text(name), as: UTF8.self)
            guard let form = known.first(where: { $0.key == text })?.value else {
                problem = problem ?? unknown(text, among: known.map(\.key))
                return try reader.skip()
            }
            if text == "channel" {
                channel = try reader.channel(limit: limits.channel)
            } else {
                try read(name, &reader)
            }
            if reader.isBad { problem = problem ?? "\(text) must be \(form)" }
        }
        if channel.isEmpty { problem = problem ?? "channel is missing: the name of the room" }
        if let problem { throw BodyRefusal(isJSON: true, message: problem) }
        return channel
    }
}
