import JSON
import Primitives

/// Reads a command of `client.proto`. As in JSON, a field that exceeds a limit or has the wrong type makes the command
/// invalid. Unknown fields are ignored. If a field occurs twice, the last one counts, as Protobuf requires.
struct ProtobufCommandReader {
    private typealias Field = ProtobufReader.Field

    private let limits: ClientProtocolLimits
    private var isBad = false
    /// See `ClientProtocolLimits.roomBytes`.
    private(set) var roomBytes = 0

    init(limits: ClientProtocolLimits) { self.limits = limits }

    /// `command` must be blank, which is what an empty message leaves it.
    mutating func read(_ message: ArraySlice<UInt8>, into command: inout ClientCommand) {
        guard !message.isEmpty else { return }
        var (id, hasMethod): (UInt32, Bool) = (0, false)
        var reader = ProtobufReader(message)
        do {
            while let field = try reader.next() {
                if field.number == 1 {
                    id = UInt32(number(field, limit: UInt64(UInt32.max)))
                } else if let method = try method(field, &command.publish) {
                    if hasMethod { isBad = true }
                    (command.method, hasMethod) = (method, true)
                }
            }
        } catch {
            command = ClientCommand(id: id, refusedBecause: "malformed Protobuf")
            return
        }
        if case .send = command.method {
            id = 0
        } else if id == 0 {
            command = .missingID
            return
        }
        command.id = id
        if isBad || !hasMethod {
            command = ClientCommand(id: id, method: .invalid(isBad ? .badRequest : .methodNotFound))
        }
    }

    private mutating func method(_ field: Field, _ request: inout PublishRequest) throws(ClientFrameError)
        -> ClientCommand.Method?
    {
        guard (4...15).contains(field.number) || (1001...1002).contains(field.number) else { return nil }
        let message = bytes(field)
        switch field.number {
        case 4: return .connect(try connect(message))
        case 5:
            let subscription = try subscribe(message)
            requireChannel(subscription.channel)
            return .subscribe(subscription)
        case 6: return .unsubscribe(channel: try onlyChannel(message))
        case 7:
            try publish(message, into: &request)
            return .publish
        case 8: return .presence(channel: try onlyChannel(message), try page(message))
        case 9: return .presenceStats(channel: try onlyChannel(message))
        case 10: return .history(try history(message))
        case 11: return .ping
        case 12: return .send(data: try remoteCall(message).data)
        case 13:
            let (method, data) = try remoteCall(message)
            return .rpc(method: method, data: data)
        case 14:
            let token = try text(1, of: message)
            roomBytes = token.count
            return .refresh(token: token)
        case 15: return .subRefresh(channel: try onlyChannel(message), token: try text(2, of: message))
        default: return try acknowledge(message, isNegative: field.number == 1002)
        }
    }

    // MARK: Values

    private mutating func bytes(_ field: Field) -> ArraySlice<UInt8> {
        if field.bytes == nil { isBad = true }
        return field.bytes ?? []
    }

    private mutating func text(_ field: Field, limit: Int = .max) -> ArraySlice<UInt8> {
        let text = bytes(field)
        if text.count > limit || !text.withUnsafeBytes(UTF8Text.isValid) { isBad = true }
        return text
    }

    private mutating func channel(_ field: Field) -> ArraySlice<UInt8> {
        let name = text(field)
        if !FieldReader.isChannel(name, limit: limits.channel) { isBad = true }
        return name
    }

    private mutating func number(_ field: Field, limit: UInt64 = .max) -> UInt64 {
        if field.bytes != nil || field.scalar > limit { isBad = true }
        return min(field.scalar, limit)
    }

    private mutating func boolean(_ field: Field) -> Bool { number(field) != 0 }

    private mutating func epoch(_ field: Field) -> EpochField {
        let text = text(field)
        if text.isEmpty { return .none }
        return EpochText.parse(text).map(EpochField.epoch) ?? .foreign
    }

    private mutating func filter(_ field: Field) -> TagFilter.Requested? {
        let message = bytes(field)
        return message.isEmpty ? nil : TagFilter.read(message, as: .protobuf)
    }

    private mutating func requireChannel(_ channel: ArraySlice<UInt8>) { if channel.isEmpty { isBad = true } }

    /// Returns the text of the field with this number.
    private mutating func text(_ number: UInt64, of message: ArraySlice<UInt8>) throws(ClientFrameError)
        -> ArraySlice<UInt8>
    {
        var found: ArraySlice<UInt8> = []
        var reader = ProtobufReader(message)
        while let field = try reader.next() {
            if field.number == number { found = text(field) }
        }
        return found
    }

    private mutating func onlyChannel(_ message: ArraySlice<UInt8>) throws(ClientFrameError) -> ArraySlice<UInt8> {
        let name = try text(1, of: message)
        if !FieldReader.isChannel(name, limit: limits.channel) { isBad = true }
        return name
    }

    /// Returns the key and the value of a map entry.
    private mutating func entry(_ field: Field) throws(ClientFrameError) -> (
        key: ArraySlice<UInt8>, value: ArraySlice<UInt8>
    ) {
        var entry: (key: ArraySlice<UInt8>, value: ArraySlice<UInt8>) = ([], [])
        var reader = ProtobufReader(bytes(field))
        while let field = try reader.next() {
            switch field.number {
            case 1: entry.key = text(field)
            case 2: entry.value = bytes(field)
            default: break
            }
        }
        return entry
    }

    // MARK: Requests

    private mutating func connect(_ message: ArraySlice<UInt8>) throws(ClientFrameError) -> ConnectRequest {
        var request = ConnectRequest()
        var reader = ProtobufReader(message)
        var unread = message.count
        while let field = try reader.next() {
            if field.number == 1 || field.number == 3 { roomBytes += unread - reader.remaining }
            unread = reader.remaining
            switch field.number {
            case 1: request.token = text(field)
            case 2: request.data = bytes(field)
            case 3 where request.subscriptions.count == limits.positions: isBad = true
            case 6 where request.headers.count == JSONScanner.memberLimit: isBad = true
            case 3:
                let (name, value) = try entry(field)
                var subscription = try subscribe(value)
                // The entry's key is the channel, even if the value has another one.
                subscription.channel = name
                request.subscriptions.append(subscription)
            case 4: request.name = text(field, limit: limits.name)
            case 5: request.version = text(field, limit: limits.name)
            case 6:
                let (name, value) = try entry(field)
                request.headers.append(.init(name: name, value: value))
            default: break
            }
        }
        return request
    }

    private mutating func subscribe(_ message: ArraySlice<UInt8>) throws(ClientFrameError) -> SubscribeRequest {
        var request = SubscribeRequest()
        var reader = ProtobufReader(message)
        while let field = try reader.next() {
            switch field.number {
            case 1: request.channel = channel(field)
            case 2: request.token = text(field)
            case 3: request.recover = boolean(field)
            case 6: request.position.epoch = epoch(field)
            case 7: request.position.offset = number(field)
            case 8: request.data = bytes(field)
            case 11: request.wantsJoinLeave = boolean(field)
            case 12: request.wantsDeltas = field.bytes?.elementsEqual("fossil".utf8) == true
            case 13: request.filter = filter(field)
            case 14: request.rejectsUnrecovered = SubscribeRequest.rejectsUnrecovered(number(field))
            case 15: if !request.map.set(kind: number(field)) { request.unsupported.append("type") }
            case 16: if !request.map.set(phase: number(field)) { isBad = true }
            case 17: if !request.map.set(cursor: text(field)) { isBad = true }
            case 18: request.map.limit = Int32(clamping: number(field))
            case 1001:
                var acknowledgement = AcknowledgementRequest()
                var reader = ProtobufReader(bytes(field))
                while let field = try reader.next() {
                    switch field.number {
                    case 1: acknowledgement.cursor = text(field, limit: limits.name)
                    case 2: acknowledgement.window = UInt32(number(field, limit: UInt64(UInt32.max)))
                    case 3: acknowledgement.isShared = boolean(field)
                    default: break
                    }
                }
                request.acknowledgement = acknowledgement
            default: break
            }
        }
        return request
    }

    private mutating func page(_ message: ArraySlice<UInt8>) throws(ClientFrameError) -> PageRequest {
        var page = PageRequest()
        var reader = ProtobufReader(message)
        while let field = try reader.next() {
            switch field.number {
            case 1001: if let cursor = PageRequest.cursor(text(field)) { page.cursor = cursor } else { isBad = true }
            case 1002: page.limit = Int(number(field, limit: UInt64(Int32.max)))
            default: break
            }
        }
        return page
    }

    private mutating func publish(_ message: ArraySlice<UInt8>, into request: inout PublishRequest)
        throws(ClientFrameError)
    {
        var type: UInt64 = 0
        var tags: [UInt8] = []
        var object = JSONObjectWriter()
        var reader = ProtobufReader(message)
        while let field = try reader.next() {
            switch field.number {
            case 1: request.channel = channel(field)
            case 2: request.data = bytes(field)
            case 3: type = number(field)
            case 4: request.key = Array(text(field, limit: PublishRequest.keyLimit))
            case 5: request.isRemoval = boolean(field)
            case 1001: request.idempotencyKey = text(field, limit: limits.name)
            case 1002: request.producer = try producer(field)
            case 1003: request.timeToLive = number(field)
            case 1004:
                let (key, value) = try entry(field)
                if tags.isEmpty { object = JSONObjectWriter(&tags) }
                object.name(text: key, &tags)
                JSONWriter.append(text: value, to: &tags)
            default: break
            }
        }
        if !tags.isEmpty {
            object.end(&tags)
            request.tags = tags[...]
        }
        // Protobuf only has bytes, so a payload that is valid JSON counts as JSON for JSON clients.
        request.isBinary = !request.data.withUnsafeBytes(PayloadForm.isJSON)
        requireChannel(request.channel)
        request.finish(type: type)
        if request.data.isEmpty, !request.isRemoval { isBad = true }
    }

    private mutating func producer(_ field: Field) throws(ClientFrameError) -> ProducerField {
        var producer = ProducerField(id: [], epoch: 0, sequence: 0)
        var reader = ProtobufReader(bytes(field))
        while let field = try reader.next() {
            switch field.number {
            case 1: producer.id = text(field, limit: limits.name)
            case 2: producer.epoch = number(field)
            case 3: producer.sequence = number(field)
            default: break
            }
        }
        if producer.id.isEmpty { isBad = true }
        return producer
    }

    private mutating func history(_ message: ArraySlice<UInt8>) throws(ClientFrameError) -> HistoryRequest {
        var request = HistoryRequest()
        var reader = ProtobufReader(message)
        while let field = try reader.next() {
            switch field.number {
            case 1: request.channel = channel(field)
            case 7:
                let limit = Int64(bitPattern: number(field))
                request.limit = limit < 0 ? nil : Int(limit)
            case 8:
                var since = StreamPosition()
                var reader = ProtobufReader(bytes(field))
                while let field = try reader.next() {
                    switch field.number {
                    case 1: since.offset = number(field)
                    case 2: since.epoch = epoch(field)
                    default: break
                    }
                }
                request.since = since
            case 9: request.reverse = boolean(field)
            case 1001: request.filter = filter(field)
            case 1002: request.isFolded = boolean(field)
            default: break
            }
        }
        requireChannel(request.channel)
        return request
    }

    private mutating func remoteCall(_ message: ArraySlice<UInt8>) throws(ClientFrameError) -> (
        method: ArraySlice<UInt8>, data: ArraySlice<UInt8>
    ) {
        var call: (method: ArraySlice<UInt8>, data: ArraySlice<UInt8>) = ([], [])
        var reader = ProtobufReader(message)
        while let field = try reader.next() {
            switch field.number {
            case 1: call.data = bytes(field)
            case 2: call.method = text(field, limit: limits.name)
            default: break
            }
        }
        return call
    }

    private mutating func acknowledge(
        _ message: ArraySlice<UInt8>,
        isNegative: Bool
    ) throws(ClientFrameError) -> ClientCommand.Method {
        var reason: ArraySlice<UInt8> = []
        var name: ArraySlice<UInt8> = []
        var position = StreamPosition()
        var reader = ProtobufReader(message)
        while let field = try reader.next() {
            switch field.number {
            case 1: name = channel(field)
            case 2: position.offset = number(field)
            case 3: position.epoch = epoch(field)
            case 4 where isNegative: reason = text(field, limit: ClientCommand.reasonLimit)
            default: break
            }
        }
        requireChannel(name)
        if position.epoch == .none { isBad = true }
        if isNegative { return .refuse(channel: name, position: position, reason: reason) }
        return .acknowledge(channel: name, position: position)
    }
}
