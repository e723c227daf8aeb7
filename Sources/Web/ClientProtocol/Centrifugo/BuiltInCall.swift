import JSON

/// An `rpc` command that the node serves itself. Its data is JSON, in the Protobuf format too.
package struct BuiltInCall: Equatable, Sendable {
    package enum Action: Equatable, Sendable {
        case publish(PublishRequest)
        /// Sets or removes a row of a keyed room.
        case change(PublishRequest, TableCall.KeyMode)
        case history(HistoryRequest)
        /// Sets the client's presence data.
        case describeMember(ArraySlice<UInt8>)
        case acknowledge(StreamPosition)
        case refuse(StreamPosition, reason: ArraySlice<UInt8>)
        case unread(UnreadRequest)
        case markRead(MarkRequest)
    }

    /// The method that only replies, with which a client measures the round trip.
    package static let ping = "vencejo.ping"

    /// Empty for a call about many rooms.
    package let channel: ArraySlice<UInt8>
    package let action: Action

    /// Returns nil for any other method.
    package init?(_ method: ArraySlice<UInt8>, _ data: ArraySlice<UInt8>, limits: ClientProtocolLimits)
        throws(BodyRefusal)
    {
        let name = String(decoding: method, as: UTF8.self)
        switch name {
        case "vencejo.publish":
            let request = try ServerAPI.decodePublish(data, limits: limits)
            channel = request.channel
            action = .publish(request)
        case "vencejo.map_publish", "vencejo.map_remove":
            let (request, mode) = try TableCall.readChange(data, limits, isRemoval: name == "vencejo.map_remove")
            channel = request.channel
            action = .change(request, mode)
        case "vencejo.message_edit", "vencejo.message_append", "vencejo.message_remove":
            let kind = ChangeTarget.Kind(rawValue: String(name.dropFirst("vencejo.message_".count))) ?? .edit
            let request = try PublishRequest.readChange(kind, data, limits)
            channel = request.channel
            action = .publish(request)
        case "vencejo.history":
            var request = try ServerAPI.decodeHistory(data, limits)
            request.isCall = true
            channel = request.channel
            action = .history(request)
        case "vencejo.unread": (channel, action) = ([], .unread(try UnreadRequest(data, limits, namesUser: false)))
        case "vencejo.mark_read":
            let request = try MarkRequest(data, limits, namesUser: false)
            (channel, action) = (request.channel, .markRead(request))
        case "vencejo.presence":
            let member = try ServerAPI.decodeMemberData(data, limits: limits)
            channel = member.channel
            action = .describeMember(member.data)
        case "vencejo.ack", "vencejo.nack":
            (channel, action) = try BuiltInCall.readAcknowledgement(data, limits, isNegative: name == "vencejo.nack")
        default: return nil
        }
    }

    private static func readAcknowledgement(
        _ body: ArraySlice<UInt8>,
        _ limits: ClientProtocolLimits,
        isNegative: Bool
    ) throws(BodyRefusal) -> (ArraySlice<UInt8>, Action) {
        var (offset, epoch, reason) = (UInt64?.none, EpochField.none, ArraySlice<UInt8>())
        var fields = [("offset", "a whole number"), ("epoch", "a string")]
        if isNegative { fields.append(("reason", "a string of at most \(ClientCommand.reasonLimit) bytes")) }
        let channel = try ServerAPI.readRoom(body, limits, fields) { (name, reader) throws(JSONError) in
            switch name {
            case "offset": offset = try reader.number()
            case "epoch": epoch = try reader.epoch()
            default: reason = try reader.text(limit: ClientCommand.reasonLimit)
            }
        }
        guard let offset, epoch != .none else {
            let message = "offset or epoch is missing: the publication's offset, and the subscription's epoch"
            throw BodyRefusal(isJSON: true, message: message)
        }
        let position = StreamPosition(offset: offset, epoch: epoch)
        return (channel, isNegative ? .refuse(position, reason: reason) : .acknowledge(position))
    }
}

extension AcknowledgementRequest {
    /// Reads the member `vencejo.ack` of a subscription's `data`, the only field that SDKs leave to the application.
    /// Returns nil if there is none.
    package init?(inData data: ArraySlice<UInt8>, limits: ClientProtocolLimits) throws(BodyRefusal) {
        guard !data.isEmpty, let body = (try? JSONMembers(Array(data)))?.valueText("vencejo.ack") else { return nil }
        var request = AcknowledgementRequest()
        let fields = [
            ("cursor", "a string of at most \(limits.name) bytes"), ("window", "a whole number"),
            ("shared", "true or false"),
        ]
        try ServerAPI.readFields(body[...], limits, fields, example: #"{"cursor":"billing"}"#) {
            (name, reader) throws(JSONError) in try request.member(name, &reader, limits)
        }
        self = request
    }

    mutating func member(_ name: MemberName, _ reader: inout FieldReader, _ limits: ClientProtocolLimits)
        throws(JSONError)
    {
        switch name {
        case "cursor": cursor = try reader.text(limit: limits.name)
        case "window": window = UInt32(try reader.number(limit: UInt64(UInt32.max)))
        case "shared": isShared = try reader.boolean()
        default: try reader.skip()
        }
    }
}
