import JSON

/// The media type of a binary payload, such as MessagePack. It travels in the publication's tag `content_type`, so that
/// every SDK shows it. The server never looks into the payload.
package struct BinaryType: Sendable {
    private static let known = Set(
        ["msgpack", "x-msgpack", "vnd.msgpack", "cbor", "protobuf", "x-protobuf", "octet-stream"]
            .map { "application/" + $0 }
    )

    /// Includes any parameters.
    package let name: String

    /// Returns nil for other types.
    package init?(_ name: String) {
        let essence = name.prefix { $0 != ";" && $0 != " " }.lowercased()
        guard name.utf8.count <= 255, BinaryType.known.contains(essence) else { return nil }
        self.name = name
    }

    /// Returns the type that a publication's tags name.
    package init?(tags: ArraySlice<UInt8>) {
        guard !tags.isEmpty,
            let tag = MessageWriter.members(of: tags).first(where: { $0.key.elementsEqual("content_type".utf8) })
        else { return nil }
        self.init(String(decoding: tag.value, as: UTF8.self))
    }

    /// Returns the request that publishes `payload` with this type.
    package func publish(
        _ payload: ArraySlice<UInt8>,
        to channel: ArraySlice<UInt8>,
        idempotencyKey: ArraySlice<UInt8>,
        limits: ClientProtocolLimits
    ) throws(BodyRefusal) -> PublishRequest {
        guard FieldReader.isChannel(channel, limit: limits.channel) else {
            throw BodyRefusal(isJSON: false, message: "channel must be \(ServerAPI.channelForm)")
        }
        guard idempotencyKey.count <= limits.name else {
            throw BodyRefusal(isJSON: false, message: "Idempotency-Key must have at most \(limits.name) bytes")
        }
        guard !payload.isEmpty else { throw BodyRefusal(isJSON: false, message: "the body is empty") }
        var tags: [UInt8] = []
        var object = JSONObjectWriter(&tags)
        object.text("content_type", name, &tags)
        object.end(&tags)
        var request = PublishRequest()
        (request.channel, request.data, request.isBinary, request.tags) = (channel, payload, true, tags[...])
        request.idempotencyKey = idempotencyKey
        return request
    }
}

extension PayloadForm {
    /// Payloads with a `BinaryType` are binary even if they look like text.
    package static func classifyOpaque(_ bytes: ArraySlice<UInt8>, tags: ArraySlice<UInt8>) -> PayloadForm {
        classifyOpaque(bytes) == .text && BinaryType(tags: tags) == nil ? .text : .binary
    }
}
