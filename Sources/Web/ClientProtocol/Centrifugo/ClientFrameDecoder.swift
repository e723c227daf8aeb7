import JSON
import Primitives

/// Why the rest of a frame cannot be read, which closes the connection.
package enum ClientFrameError: Error, Equatable {
    case json(JSONError)
    /// Malformed Protobuf, or a length beyond the end of the frame.
    case protobuf(at: Int)
    /// The frame has no command.
    case empty
    /// A value that is not an object.
    case notAnObject(at: Int)
    /// A command exceeds `ClientProtocolLimits.command`.
    case tooLarge(limit: Int)
}

/// Decodes a frame of the Centrifugo client protocol v2. A frame has one or more commands: in JSON separated by line
/// feeds, in Protobuf each after its length. Source: centrifugal.dev, "Client protocol"; `client.proto` (MIT).
///
///     {"id": n, "<method>": {…}}       one method per command; {} is a pong; "send" has no id
///
/// A malformed command is returned as `.invalid`, and decoding continues with the next one. That includes a duplicate
/// name, because two readers could disagree on which value counts, and a second method. Unsupported members that would
/// change the meaning are reported in `unsupported`. Other unknown members are ignored. Names match in any letter
/// case, and null counts as missing, except as a payload.
///
/// Our extensions are `subscribe.ack`, `publish.{idempotency_key,producer,ttl_ms,tags,b64data}`, and the command
/// `{"id": n, "ack": {"channel": …, "offset": n, "epoch": …}}`.
package struct ClientFrameDecoder {
    private let frame: ArraySlice<UInt8>
    private let format: ClientFormat
    private let limits: ClientProtocolLimits
    private var position = 0
    private var count = 0
    /// How much of the last command counts towards `ClientProtocolLimits.roomBytes`.
    private var roomBytes = 0

    /// The slices in the commands share the storage of `frame`, unless it is larger than one command may be.
    package init(
        _ frame: ArraySlice<UInt8>,
        format: ClientFormat = .json,
        limits: ClientProtocolLimits = ClientProtocolLimits()
    ) {
        self.frame = frame
        self.format = format
        self.limits = limits
    }

    /// True if all commands were read.
    package var isAtEnd: Bool { position == frame.count }

    /// Returns false if none of the remaining commands contains this text. It is cheaper than decoding them.
    package func mayMention(_ text: ArraySlice<UInt8>) -> Bool {
        let rest = frame.dropFirst(position)
        guard let first = text.first else { return true }
        let escape = UInt8(ascii: "\\")
        return rest.withUnsafeBytes { bytes in
            var place = 0
            while place < bytes.count {
                // With escapes, JSON has many spellings of a text.
                if bytes[place] == escape || bytes[place] == first && bytes[place...].starts(with: text) { return true }
                place += 1
            }
            return false
        }
    }

    /// Returns the next command, or nil at the end of the frame. Must not be called again after an error.
    package mutating func next() throws(ClientFrameError) -> ClientCommand? {
        var command = ClientCommand.blank
        return try next(into: &command) ? command : nil
    }

    /// The same without moving the command, which must be blank. Returns false at the end of the frame.
    package mutating func next(into command: inout ClientCommand) throws(ClientFrameError) -> Bool {
        try frame.count > limits.command ? nextOfLargeFrame(&command) : nextInPlace(&command)
    }

    @inline(never)
    private mutating func nextOfLargeFrame(_ command: inout ClientCommand) throws(ClientFrameError) -> Bool {
        guard let bytes = try skipCommand() else { return false }
        let tooLarge = ClientFrameError.tooLarge(limit: limits.command)
        guard bytes.count - limits.roomBytes <= limits.command else { throw tooLarge }
        // The copy keeps a command that waits for a backend from holding on to the whole frame.
        var single = ClientFrameDecoder(
            ArraySlice(bytes.withUnsafeBytes { [UInt8]($0) }),
            format: format,
            limits: limits
        )
        let isFound = Result { () throws(ClientFrameError) in try single.nextInPlace(&command, isDelimited: false) }
        guard bytes.count - single.roomBytes <= limits.command else { throw tooLarge }
        return try isFound.get()
    }

    /// Cuts the rest of the frame between commands, into frames of at most `size` bytes. Returns nil if that is
    /// impossible.
    package func split(atMost size: Int) -> [ArraySlice<UInt8>]? {
        var (decoder, start, parts) = (self, position, [ArraySlice<UInt8>]())
        while frame.count - start > size {
            let end = decoder.position
            guard (try? decoder.skipCommand()) != nil, decoder.position - end <= size else { return nil }
            guard decoder.position - start > size else { continue }
            parts.append(frame.dropFirst(start).prefix(end - start))
            start = end
        }
        return parts + [frame.dropFirst(start)]
    }

    /// Returns the bytes of the next command without decoding it, or nil at the end of the frame.
    private mutating func skipCommand() throws(ClientFrameError) -> ArraySlice<UInt8>? {
        guard !isAtEnd else { return nil }
        defer { count += 1 }
        if format == .protobuf {
            var reader = ProtobufReader(frame.dropFirst(position))
            defer { position = frame.count - reader.remaining }
            return try reader.message()
        }
        let (range, end) = frame.withUnsafeBytes { [position] raw -> (Range<Int>, Int) in
            var scanner = JSONScanner(raw, from: position, depthLimit: .max)
            scanner.skipWhitespace()
            guard !scanner.isAtEnd else { return (position..<raw.count, raw.count) }
            let start = scanner.position
            do throws(JSONError) {
                _ = try scanner.value()
            } catch {
                let rest = UnsafeRawBufferPointer(rebasing: raw[start...])
                let end = start + BrokenCommand(rest, JSONError(error.kind, at: error.position - start)).length
                return (start..<end, end)
            }
            let range = start..<scanner.position
            scanner.skipWhitespace()
            return (range, scanner.position)
        }
        position = end
        return frame.dropFirst(range.lowerBound).prefix(range.count)
    }

    /// - Parameter isDelimited: a Protobuf command follows its length. Otherwise it is the whole frame.
    @inline(__always)
    private mutating func nextInPlace(_ command: inout ClientCommand, isDelimited: Bool = true) throws(ClientFrameError)
        -> Bool
    {
        guard format == .json else { return try nextProtobuf(&command, isDelimited: isDelimited) }
        return try frame.withUnsafeBufferPointer { bytes throws(ClientFrameError) in
            try decode(UnsafeRawBufferPointer(bytes), into: &command)
        }
    }

    @inline(never)
    private mutating func nextProtobuf(_ command: inout ClientCommand, isDelimited: Bool) throws(ClientFrameError)
        -> Bool
    {
        var message = frame
        if isDelimited {
            guard !isAtEnd else {
                guard count > 0 else { throw .empty }
                return false
            }
            var reader = ProtobufReader(frame.dropFirst(position))
            count += 1
            message = try reader.message()
            position = frame.count - reader.remaining
        }
        var members = ProtobufCommandReader(limits: limits)
        members.read(message, into: &command)
        roomBytes = members.roomBytes
        return true
    }

    private mutating func decode(_ raw: UnsafeRawBufferPointer, into command: inout ClientCommand)
        throws(ClientFrameError) -> Bool
    {
        var reader = FieldReader(raw, frame: frame, from: position, depthLimit: limits.depth)
        reader.scanner.skipWhitespace()
        if reader.scanner.isAtEnd {
            guard count > 0 else { throw .empty }
            return false
        }
        let start = reader.scanner.position
        guard raw[start] == UInt8(ascii: "{") else {
            // Distinguishes invalid JSON from a valid value that is not an object.
            do { _ = try reader.scanner.value() } catch { throw .json(error) }
            throw .notAnObject(at: start)
        }
        count += 1
        var members = CommandReader(limits: limits)
        do throws(JSONError) {
            try reader.object { (reader, name) throws(JSONError) in try members.member(name, &reader, &command) }
        } catch {
            command = skipBroken(raw, from: start, error)
            return true
        }
        position = reader.scanner.position
        roomBytes = members.roomBytes
        command.id = members.id
        if !members.isValid(isBad: reader.isBad) { command = members.refusal(isBad: reader.isBad) }
        return true
    }

    @inline(never)
    private mutating func skipBroken(_ raw: UnsafeRawBufferPointer, from start: Int, _ error: JSONError)
        -> ClientCommand
    {
        let rest = UnsafeRawBufferPointer(rebasing: raw[start...])
        let broken = BrokenCommand(rest, JSONError(error.kind, at: error.position - start))
        position = start + broken.length
        return broken.command
    }
}

/// A command whose members are being read.
private struct CommandReader {
    let limits: ClientProtocolLimits
    private var number: UInt32 = 0
    private var hasMembers = false
    private var methods = 0
    /// The last method is `send`.
    private var isMessage = false
    /// See `ClientProtocolLimits.roomBytes`.
    private(set) var roomBytes = 0

    init(limits: ClientProtocolLimits) { self.limits = limits }

    var id: UInt32 { isMessage ? 0 : number }

    @inline(__always)
    mutating func member(_ name: MemberName, _ reader: inout FieldReader, _ command: inout ClientCommand)
        throws(JSONError)
    {
        if try reader.skipNull() { return }
        hasMembers = true
        switch name {
        case "id":
            number = UInt32(try reader.number(limit: UInt64(UInt32.max)))
            return
        case "publish":
            try command.publish.read(&reader, limits: limits)
            command.method = .publish
        default:
            guard let other = try otherMethod(name, &reader) else { return try reader.skip() }
            command.method = other
        }
        methods += 1
        isMessage = "send" ~= name
    }

    /// Returns nil if the name is unknown.
    @inline(never)
    private mutating func otherMethod(_ name: MemberName, _ reader: inout FieldReader) throws(JSONError)
        -> ClientCommand.Method?
    {
        switch name {
        case "connect": return .connect(try connect(&reader))
        case "subscribe":
            var request = SubscribeRequest()
            try subscribe(&reader, into: &request)
            requireChannel(request.channel, &reader)
            return .subscribe(consume request)
        case "unsubscribe": return .unsubscribe(channel: try onlyChannel(&reader))
        case "history": return .history(try history(&reader))
        case "presence": return try presence(&reader)
        case "presence_stats": return .presenceStats(channel: try onlyChannel(&reader))
        case "rpc":
            let (method, data) = try rpc(&reader)
            return .rpc(method: method, data: data)
        case "send": return .send(data: try rpc(&reader).data)
        case "refresh":
            let token = try token(&reader).token
            roomBytes = token.count
            return .refresh(token: token)
        case "sub_refresh":
            let (channel, token) = try token(&reader)
            requireChannel(channel, &reader)
            return .subRefresh(channel: channel, token: token)
        case "ping":
            try reader.object { (reader, _) throws(JSONError) in try reader.skip() }
            return .ping
        case "ack": return try acknowledge(&reader, isNegative: false)
        case "nack": return try acknowledge(&reader, isNegative: true)
        default: return nil
        }
    }

    /// A command without members is a pong.
    func isValid(isBad: Bool) -> Bool { !hasMembers || !isBad && methods == 1 && (isMessage || number > 0) }

    @inline(never)
    func refusal(isBad: Bool) -> ClientCommand {
        guard isMessage || number > 0 else { return .missingID }
        return ClientCommand(id: id, method: .invalid(isBad || methods > 1 ? .badRequest : .methodNotFound))
    }

    private func requireChannel(_ channel: ArraySlice<UInt8>, _ reader: inout FieldReader) {
        if channel.isEmpty { reader.isBad = true }
    }

    private func onlyChannel(_ reader: inout FieldReader) throws(JSONError) -> ArraySlice<UInt8> {
        let channel = try token(&reader).channel
        requireChannel(channel, &reader)
        return channel
    }

    private func token(
        _ reader: inout FieldReader
    ) throws(JSONError) -> (channel: ArraySlice<UInt8>, token: ArraySlice<UInt8>) {
        var channel: ArraySlice<UInt8> = []
        var token: ArraySlice<UInt8> = []
        let limits = limits
        try reader.object { (reader, name) throws(JSONError) in
            switch name {
            case "channel": if try !reader.skipNull() { channel = try reader.channel(limit: limits.channel) }
            case "token": token = try reader.text()
            default: try reader.skip()
            }
        }
        return (channel, token)
    }

    private func rpc(
        _ reader: inout FieldReader
    ) throws(JSONError) -> (method: ArraySlice<UInt8>, data: ArraySlice<UInt8>) {
        var method: ArraySlice<UInt8> = []
        var data: ArraySlice<UInt8> = []
        let limits = limits
        try reader.object { (reader, name) throws(JSONError) in
            switch name {
            case "method": method = try reader.text(limit: limits.name)
            case "data": data = try reader.raw()
            default: try reader.skip()
            }
        }
        return (method, data)
    }

    private mutating func connect(_ reader: inout FieldReader) throws(JSONError) -> ConnectRequest {
        var request = ConnectRequest()
        var positionBytes = 0
        let limits = limits
        try reader.object { (reader, name) throws(JSONError) in
            switch name {
            case "token": request.token = try reader.text()
            case "data": request.data = try reader.raw()
            case "name": request.name = try reader.text(limit: limits.name)
            case "version": request.version = try reader.text(limit: limits.name)
            case "subs":
                let start = reader.scanner.position
                defer { positionBytes = reader.scanner.position - start }
                try reader.object(namesAreData: true, limit: limits.positions) { (reader, name) throws(JSONError) in
                    var entry = SubscribeRequest()
                    try subscribe(&reader, into: &entry)
                    // The member's name is the channel, even if the entry has another one.
                    entry.channel = reader.text(name)
                    request.subscriptions.append(entry)
                }
            case "headers":
                try reader.object(namesAreData: true) { (reader, name) throws(JSONError) in
                    if try reader.skipNull() { return }
                    request.headers.append(.init(name: reader.text(name), value: try reader.text()))
                }
            default: try reader.skip()
            }
        }
        roomBytes = request.token.count + positionBytes
        return request
    }

    private func subscribe(_ reader: inout FieldReader, into request: inout SubscribeRequest) throws(JSONError) {
        let limits = limits
        try reader.object { (reader, name) throws(JSONError) in
            switch name {
            case "channel": if try !reader.skipNull() { request.channel = try reader.channel(limit: limits.channel) }
            case "token": request.token = try reader.text()
            case "recover": request.recover = try reader.boolean()
            case "epoch": request.position.epoch = try reader.epoch()
            case "offset": request.position.offset = try reader.number()
            case "data": request.data = try reader.raw()
            case "ack":
                var acknowledgement = AcknowledgementRequest()
                let isPresent = try reader.object { (reader, name) throws(JSONError) in
                    try acknowledgement.member(name, &reader, limits)
                }
                if isPresent { request.acknowledgement = acknowledgement }
            case "join_leave": request.wantsJoinLeave = try reader.boolean()
            case "tf": request.filter = try reader.filter()
            case "type": if !request.map.set(kind: try reader.choice()) { request.unsupported.append("type") }
            case "phase": if !request.map.set(phase: try reader.number()) { reader.isBad = true }
            case "cursor": if !request.map.set(cursor: try reader.text()) { reader.isBad = true }
            case "limit": request.map.limit = Int32(clamping: try reader.number())
            case "delta":
                let value = try reader.scanner.value()
                request.wantsDeltas = value.kind == .string && reader.content(value).elementsEqual("fossil".utf8)
            case "flag": request.rejectsUnrecovered = SubscribeRequest.rejectsUnrecovered(try reader.number())
            default: try reader.skip()
            }
        }
    }

    private func history(_ reader: inout FieldReader) throws(JSONError) -> HistoryRequest {
        var request = HistoryRequest()
        let limits = limits
        try reader.object { (reader, name) throws(JSONError) in
            switch name {
            case "channel": request.channel = try reader.channel(limit: limits.channel)
            default: try request.member(name, &reader)
            }
        }
        requireChannel(request.channel, &reader)
        return request
    }

    private func presence(_ reader: inout FieldReader) throws(JSONError) -> ClientCommand.Method {
        var channel: ArraySlice<UInt8> = []
        var page = PageRequest()
        let limits = limits
        try reader.object { (reader, name) throws(JSONError) in
            switch name {
            case "channel": channel = try reader.channel(limit: limits.channel)
            default: try page.member(name, &reader)
            }
        }
        requireChannel(channel, &reader)
        return .presence(channel: channel, page)
    }

    private func acknowledge(_ reader: inout FieldReader, isNegative: Bool) throws(JSONError) -> ClientCommand.Method {
        var reason: ArraySlice<UInt8> = []
        var channel: ArraySlice<UInt8> = []
        var position = StreamPosition()
        var hasOffset = false
        let limits = limits
        try reader.object { (reader, name) throws(JSONError) in
            switch name {
            case "channel": channel = try reader.channel(limit: limits.channel)
            case "reason" where isNegative: reason = try reader.text(limit: ClientCommand.reasonLimit)
            case "offset":
                hasOffset = true
                try position.member(name, &reader)
            default: try position.member(name, &reader)
            }
        }
        requireChannel(channel, &reader)
        if !hasOffset || position.epoch == .none { reader.isBad = true }
        if isNegative { return .refuse(channel: channel, position: position, reason: reason) }
        return .acknowledge(channel: channel, position: position)
    }
}

extension HistoryRequest {
    /// Reads one member other than the channel.
    mutating func member(_ name: MemberName, _ reader: inout FieldReader) throws(JSONError) {
        switch name {
        case "limit":
            let wanted = try reader.signed() ?? 0
            limit = wanted < 0 ? nil : Int(wanted)
        case "since":
            var position = StreamPosition()
            let isPresent = try reader.object { (reader, name) throws(JSONError) in try position.member(name, &reader) }
            if isPresent { since = position }
        case "reverse": reverse = try reader.boolean()
        case "folded": isFolded = try reader.boolean()
        case "tf": filter = try reader.filter()
        default: try reader.skip()
        }
    }
}

extension StreamPosition {
    mutating func member(_ name: MemberName, _ reader: inout FieldReader) throws(JSONError) {
        switch name {
        case "offset": offset = try reader.number()
        case "epoch": epoch = try reader.epoch()
        default: try reader.skip()
        }
    }
}
