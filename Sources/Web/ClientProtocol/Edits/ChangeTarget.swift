import JSON

/// The earlier message that a `PublishRequest` changes, and what the request expects.
package struct ChangeTarget: Equatable, Sendable {
    package enum Kind: String, Sendable {
        case edit, append, remove
    }

    package let kind: Kind
    package var offset: UInt64 = 0
    /// 0 accepts any version.
    package var version: UInt64 = 0
    package var epoch = EpochField.none
    /// The request's tags replace those of the message. Otherwise they are ignored.
    package var replacesTags = false
}

extension PublishRequest {
    /// Reads the body of `message_edit`, `message_append` or `message_remove`.
    static func readChange(
        _ kind: ChangeTarget.Kind,
        _ body: ArraySlice<UInt8>,
        _ limits: ClientProtocolLimits
    ) throws(BodyRefusal) -> PublishRequest {
        var request = PublishRequest()
        var target = ChangeTarget(kind: kind)
        var payload = PayloadFields()
        var fields = [
            ("offset", "a whole number"), ("expected_version", "a whole number"), ("epoch", "a string"),
            ("idempotency_key", "a string of at most \(limits.name) bytes"),
        ]
        if kind != .remove {
            fields += [("data", "JSON with at most 64 levels"), ("b64data", "a base64 string")]
            fields.append(("new_tags", "an object of strings"))
        }
        let channel = try ServerAPI.readRoom(body, limits, fields) { (name, reader) throws(JSONError) in
            switch name {
            case "offset": target.offset = try reader.number()
            case "expected_version": target.version = try reader.number()
            case "epoch": target.epoch = try reader.epoch()
            case "data", "b64data": try payload.take(name, &reader)
            case "new_tags":
                request.tags = try PublishRequest.tags(&reader)
                target.replacesTags = !request.tags.isEmpty
            default: try request.member(name, &reader, limits)
            }
        }
        guard target.offset > 0 else {
            throw BodyRefusal(isJSON: true, message: "offset is missing: where the message was published")
        }
        if kind != .remove, let problem = payload.problem { throw BodyRefusal(isJSON: true, message: problem) }
        // A piece of binary data may happen to be valid JSON. `auto` differs from `value` only in what `/ws` shows of a
        // message, and would put its mark into the tags.
        payload.assign(to: &request, kind == .append || limits.base64JSON == .text ? .text : .value)
        request.channel = channel
        request.target = target
        return request
    }
}

extension SubscribeRequest {
    /// Reads our members of `data`, the only field that SDKs leave to the application.
    package mutating func readOptionsFromData() {
        let members = data.isEmpty ? nil : try? JSONMembers(Array(data))
        isFolded = members?.isTrue("vencejo.folded") == true
        filtersChanges = members?.isTrue("vencejo.filter_changes") == true
        if let members, members.has("vencejo.prefix") { isPrefix = members.isTrue("vencejo.prefix") }
    }
}
