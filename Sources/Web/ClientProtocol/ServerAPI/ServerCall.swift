/// A method of the server API: the last part of its path.
package enum ServerMethod: String, CaseIterable, Sendable {
    case publish
    case broadcast
    case batch
    case history
    case presence
    case presenceStats = "presence_stats"
    case historyRemove = "history_remove"
    case scheduled
    case unschedule
    case subscribe
    case unsubscribe
    case disconnect
    case refresh
    case connections
    case channels
    case info
    case report
    case mapPublish = "map_publish"
    case mapRemove = "map_remove"
    case mapReadState = "map_read_state"
    case mapReadStream = "map_read_stream"
    case mapStats = "map_stats"
    case mapClear = "map_clear"
    case webhookRetry = "webhook_retry"
}

/// What a request to the server API asks for. Its byte slices share the storage of the body.
package enum ServerCall: Equatable, Sendable {
    case publish(PublishRequest)
    /// The same message for each of several rooms.
    case broadcast([PublishRequest])
    /// Batches cannot be nested. Unless the batch is parallel, each call starts when the previous one has completed.
    case batch([ServerCall], isParallel: Bool)
    case history(HistoryRequest)
    case presence(channel: ArraySlice<UInt8>, PageRequest)
    case presenceStats(channel: ArraySlice<UInt8>)
    case historyRemove(channel: ArraySlice<UInt8>)
    /// Lists the room's scheduled messages.
    case scheduled(channel: ArraySlice<UInt8>, after: ScheduleCursor, limit: Int)
    case unschedule(channel: ArraySlice<UInt8>, id: ArraySlice<UInt8>)
    case sessions(SessionCall)
    /// Returns a room's delivery statistics.
    case report(SessionCall, channel: ArraySlice<UInt8>)
    indirect case table(TableCall)
    /// Sends a webhook's dead letters again.
    case webhookRetry(name: String)

    /// The calls that this one consists of, in order. Each of them is one request to the broker, or to all nodes.
    package var steps: [ServerCall] {
        switch self {
        case .broadcast(let requests): requests.map { .publish($0) }
        case .batch(let calls, _): calls.flatMap(\.steps)
        case .report(let call, let channel): [.sessions(call), .history(HistoryRequest(channel: channel))]
        default: [self]
        }
    }

    fileprivate var asksForList: Bool {
        switch self {
        case .history, .presence, .scheduled: true
        case .sessions(let call): [.connections, .channels, .info].contains(call.method)
        case .table(let call): call.method == .mapReadState
        case .publish, .broadcast, .batch, .presenceStats, .historyRemove, .unschedule, .report, .webhookRetry: false
        }
    }
}

extension ServerAPI {
    /// Reads the body of a call. Unknown, missing and mistyped fields are refused by name.
    package static func decode(
        _ method: ServerMethod,
        _ body: ArraySlice<UInt8>,
        limits: ClientProtocolLimits = ClientProtocolLimits()
    ) throws(BodyRefusal) -> ServerCall {
        switch method {
        case .publish: return .publish(try decodePublish(body, limits: limits))
        case .broadcast: return .broadcast(try decodeBroadcast(body, limits: limits))
        case .batch: return try decodeBatch(body, limits)
        case .history, .mapReadStream: return .history(try decodeHistory(body, limits))
        case .mapPublish, .mapRemove, .mapReadState, .mapStats, .mapClear:
            return .table(try TableCall(method, body, limits))
        case .webhookRetry:
            var name: ArraySlice<UInt8> = []
            try readFields(body, limits, [("name", "the name of a webhook")], example: #"{"name":"crm"}"#) {
                (_, reader) throws(JSONError) in name = try reader.text(limit: 64)
            }
            return .webhookRetry(name: String(decoding: name, as: UTF8.self))
        case .presence:
            var page = PageRequest()
            let fields = [("limit", "a whole number"), ("cursor", "the cursor in the previous page's result")]
            let channel = try readRoom(body, limits, fields) { (name, reader) throws(JSONError) in
                try page.member(name, &reader)
            }
            return .presence(channel: channel, page)
        case .presenceStats: return .presenceStats(channel: try readRoom(body, limits, []) { _, _ in })
        case .historyRemove: return .historyRemove(channel: try readRoom(body, limits, []) { _, _ in })
        case .scheduled: return try decodeScheduled(body, limits)
        case .unschedule: return try decodeUnschedule(body, limits)
        case .subscribe, .unsubscribe, .disconnect, .refresh, .connections, .channels, .info, .report:
            guard let call = try SessionCall(method, body, limits: limits) else {
                preconditionFailure("\(method) has no fields")
            }
            if case .report(let channel) = call.action { return .report(call, channel: channel) }
            return .sessions(call)
        }
    }

    /// Reads the body of `POST /api`, which names its method itself. Backends that were written for Centrifugo 4 or
    /// earlier send it.
    package static func decodeNamed(
        _ body: ArraySlice<UInt8>,
        limits: ClientProtocolLimits = ClientProtocolLimits()
    ) throws(BodyRefusal) -> ServerCall {
        var name = ""
        var parameters: ArraySlice<UInt8> = []
        let example: StaticString = #"{"method":"publish","params":{"channel":"news","data":"hello"}}"#
        let fields = [("method", "the name of a method"), ("params", "an object")]
        try readFields(body, limits, fields, example: example) { (field, reader) throws(JSONError) in
            if case "method" = field {
                name = String(decoding: try reader.text(), as: UTF8.self)
            } else {
                let value = try reader.scanner.value()
                parameters = reader.slice(value.range)
            }
        }
        guard !name.isEmpty, !parameters.isEmpty else {
            throw BodyRefusal(isJSON: true, message: "the body must have a method and its params, as in \(example)")
        }
        guard let method = ServerMethod(rawValue: name) else {
            let known = ServerMethod.allCases.map(\.rawValue).joined(separator: ", ")
            throw BodyRefusal(isJSON: true, message: "unknown method \"\(name.prefix(40))\": there are \(known)")
        }
        return try decode(method, parameters, limits: limits)
    }

    /// Reads the data of the call `vencejo.presence`, by which a member of a room describes itself.
    package static func decodeMemberData(
        _ body: ArraySlice<UInt8>,
        limits: ClientProtocolLimits
    ) throws(BodyRefusal) -> (channel: ArraySlice<UInt8>, data: ArraySlice<UInt8>) {
        var data: ArraySlice<UInt8> = []
        let channel = try readRoom(body, limits, [("data", "JSON with at most 64 levels")]) {
            (_, reader) throws(JSONError) in data = try reader.raw()
        }
        return (channel, data.elementsEqual("null".utf8) ? [] : data)
    }

    private static func decodeHistory(
        _ body: ArraySlice<UInt8>,
        _ limits: ClientProtocolLimits
    ) throws(BodyRefusal) -> HistoryRequest {
        var request = HistoryRequest()
        let fields = [
            ("limit", "a whole number, or -1 for a full page"),
            ("since", #"an object of "offset", a whole number, and "epoch", a string"#),
            ("reverse", "true or false"),
        ]
        let channel = try readRoom(body, limits, fields) { (name, reader) throws(JSONError) in
            try request.member(name, &reader)
        }
        request.channel = channel
        return request
    }

    /// A single invalid command fails the whole batch, so that it can be corrected and resent without duplicates.
    private static func decodeBatch(
        _ body: ArraySlice<UInt8>,
        _ limits: ClientProtocolLimits
    ) throws(BodyRefusal) -> ServerCall {
        var commands: [(method: String, body: ArraySlice<UInt8>)] = []
        var isParallel = false
        let example: StaticString = #"{"commands":[{"publish":{"channel":"news","data":"hello"}}]}"#
        let fields = [
            ("commands", "a list of at most \(channelLimit) objects, each with one method"),
            ("parallel", "true or false"),
        ]
        try readFields(body, limits, fields, example: example) { (name, reader) throws(JSONError) in
            guard case "commands" = name else {
                isParallel = try reader.boolean()
                return
            }
            try reader.list(limit: channelLimit) { (reader) throws(JSONError) in
                let before = commands.count
                try reader.object { (reader, name) throws(JSONError) in
                    let method = String(decoding: reader.text(name), as: UTF8.self)
                    let value = try reader.scanner.value()
                    if commands.count == before {
                        commands.append((method, reader.slice(value.range)))
                    } else {
                        reader.isBad = true
                    }
                }
                if commands.count == before { reader.isBad = true }
            }
        }
        guard !commands.isEmpty else { throw BodyRefusal(isJSON: true, message: "commands is missing, or empty") }
        var calls: [ServerCall] = []
        var rooms = 0
        for (index, command) in commands.enumerated() {
            let call = try decodeCommand(command.method, command.body, index, limits)
            calls.append(call)
            rooms += call.steps.count
            guard rooms <= channelLimit else {
                throw BodyRefusal(isJSON: true, message: "a batch may name at most \(channelLimit) rooms: split it")
            }
        }
        guard calls.count(where: \.asksForList) <= listLimit else {
            let message = "a batch may have at most \(listLimit) commands that answer with lists: split it"
            throw BodyRefusal(isJSON: true, message: message)
        }
        return .batch(calls, isParallel: isParallel)
    }

    private static func decodeCommand(
        _ name: String,
        _ body: ArraySlice<UInt8>,
        _ index: Int,
        _ limits: ClientProtocolLimits
    ) throws(BodyRefusal) -> ServerCall {
        let methods = ServerMethod.allCases.filter { $0 != .batch }
        guard let method = methods.first(where: { $0.rawValue == name }) else {
            throw BodyRefusal(
                isJSON: true,
                message: "commands[\(index)]: " + unknown(name, among: methods.map(\.rawValue))
            )
        }
        do throws(BodyRefusal) {
            return try decode(method, body, limits: limits)
        } catch {
            throw BodyRefusal(isJSON: true, message: "commands[\(index)].\(name): \(error.message)")
        }
    }

    /// Reads a call about one room, and returns the room. `fields` and `read` are for the other fields.
    static func readRoom(
        _ body: ArraySlice<UInt8>,
        _ limits: ClientProtocolLimits,
        _ fields: [(String, String)],
        _ read: (MemberName, inout FieldReader) throws(JSONError) -> Void
    ) throws(BodyRefusal) -> ArraySlice<UInt8> {
        var channel: ArraySlice<UInt8> = []
        let fields = [("channel", channelForm)] + fields
        try readFields(body, limits, fields, example: #"{"channel":"news"}"#) { (name, reader) throws(JSONError) in
            if case "channel" = name {
                channel = try reader.channel(limit: limits.channel)
            } else {
                try read(name, &reader)
            }
        }
        guard !channel.isEmpty else {
            throw BodyRefusal(isJSON: true, message: "channel is missing: the name of the room")
        }
        return channel
    }

    /// - Parameters:
    ///   - fields: the name of each field, and what it must be.
    ///   - read: reads one of them.
    static func readFields(
        _ body: ArraySlice<UInt8>,
        _ limits: ClientProtocolLimits,
        _ fields: [(String, String)],
        example: StaticString,
        _ read: (MemberName, inout FieldReader) throws(JSONError) -> Void
    ) throws(BodyRefusal) {
        var problem: String?
        try readBody(body, limits, example: example) { (name, reader) throws(JSONError) in
            let text = String(decoding: reader.text(name), as: UTF8.self)
            guard let form = fields.first(where: { $0.0 == text })?.1 else {
                problem = problem ?? unknown(text, among: fields.map(\.0))
                return try reader.skip()
            }
            try read(name, &reader)
            if reader.isBad { problem = problem ?? "\(text) must be \(form)" }
        }
        if let problem { throw BodyRefusal(isJSON: true, message: problem) }
    }
}
