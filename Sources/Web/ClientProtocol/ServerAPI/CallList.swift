import JSON

/// Reads requests with several calls: batches and pipelines. A malformed call fails alone, as in Centrifugo.
struct CallList {
    /// Pipelines run one call at a time, so they may be longer than batches.
    private static let pipelineLimit = 20_000

    /// "batch" or "pipeline".
    private let kind: String
    private let roomLimit: Int
    private var calls: [ServerCall] = []
    private var rooms = 0
    private var lists = 0
    /// Set once the calls exceed a limit. No more are read then.
    private var excess: String?

    private mutating func add(_ call: consuming ServerCall) {
        rooms += call.isStep ? 1 : max(1, call.stepCount)
        lists += call.listCount
        calls.append(call)
        if rooms > roomLimit {
            excess = "a \(kind) may name at most \(roomLimit) rooms: split it"
        } else if lists > ServerAPI.listLimit {
            excess = "a \(kind) may have at most \(ServerAPI.listLimit) commands that answer with lists: split it"
        }
    }

    private func finish() throws(BodyRefusal) -> [ServerCall] {
        if let excess { throw BodyRefusal(isJSON: false, message: excess) }
        return calls
    }

    // MARK: Batches

    private static let batchFields = [
        ("commands", "a list of at most \(ServerAPI.channelLimit) objects, each with one method"),
        ("parallel", "true or false"),
    ]

    static func batch(_ body: ArraySlice<UInt8>, _ limits: ClientProtocolLimits) throws(BodyRefusal) -> ServerCall {
        var list = CallList(kind: "batch", roomLimit: ServerAPI.channelLimit)
        var (hasCommands, isParallel) = (false, false)
        let example: StaticString = #"{"commands":[{"publish":{"channel":"news","data":"hello"}}]}"#
        do {
            try ServerAPI.readFields(body, limits, batchFields, example: example) { (name, reader) throws(JSONError) in
                guard case "commands" = name else {
                    isParallel = try reader.boolean()
                    return
                }
                hasCommands = true
                try reader.list(limit: ServerAPI.channelLimit) { (reader) throws(JSONError) in
                    guard list.excess == nil else { return try reader.skip() }
                    list.add(try nextCommand(&reader, index: list.calls.count, limits))
                }
            }
        } catch {
            // Libraries expect `replies` in every response with status 200.
            throw BodyRefusal(isJSON: false, message: error.message)
        }
        guard hasCommands else { throw BodyRefusal(isJSON: false, message: "commands is missing, as in \(example)") }
        return .batch(try list.finish(), isParallel: isParallel)
    }

    /// Only invalid JSON is thrown, because that leaves no way to the next command.
    private static func nextCommand(_ reader: inout FieldReader, index: Int, _ limits: ClientProtocolLimits)
        throws(JSONError) -> ServerCall
    {
        let (start, wasBad) = (reader.scanner, reader.isBad)
        if let request = try? validPublish(&reader, limits) { return .publish(request) }
        (reader.scanner, reader.isBad) = (start, wasBad)
        let value = try reader.scanner.value()
        var method: ServerMethod?
        do {
            let command = try command(reader.slice(value.range), limits)
            method = command.0
            return try ServerAPI.decode(command.0, command.body, limits: limits)
        } catch {
            let path = "commands[\(index)]" + (method.map { "." + $0.rawValue } ?? "")
            return .invalid(BodyRefusal(isJSON: true, message: "\(path): \(error.message)").error)
        }
    }

    /// Reads `{"publish":{…}}` in place, so that its payload is scanned once. Any other command is cut out first.
    private static func validPublish(_ reader: inout FieldReader, _ limits: ClientProtocolLimits) throws(JSONError)
        -> PublishRequest?
    {
        try reader.scanner.enterObject()
        guard let name = try reader.scanner.nextMember(),
            case "publish" = MemberName(name, reader.scanner, ignoresCase: true)
        else { return nil }
        var request = PublishRequest()
        var fields = PublishFields(limits: limits, isBroadcast: false)
        try fields.read(&reader, into: &request)
        guard try reader.scanner.nextMember() == nil, (try? fields.finish(&request)) != nil else { return nil }
        return request
    }

    private static func command(_ text: ArraySlice<UInt8>, _ limits: ClientProtocolLimits) throws(BodyRefusal)
        -> (ServerMethod, body: ArraySlice<UInt8>)
    {
        var members: [(name: String, body: ArraySlice<UInt8>)] = []
        let example: StaticString = #"{"publish":{"channel":"news","data":"hello"}}"#
        try ServerAPI.readBody(text, limits, example: example) { (name, reader) throws(JSONError) in
            let value = try reader.scanner.value()
            if name.text != "id" { members.append((name.text, reader.slice(value.range))) }
        }
        guard members.count == 1, let (name, body) = members.first else {
            throw BodyRefusal(isJSON: true, message: "a command must have exactly one method, as in \(example)")
        }
        guard let method = ServerMethod(rawValue: name), method != .batch else {
            let methods = ServerMethod.allCases.filter { $0 != .batch }.map(\.rawValue)
            throw BodyRefusal(isJSON: true, message: ServerAPI.unknown(name, among: methods))
        }
        return (method, body)
    }

    // MARK: Pipelines

    private static let namedFields = [("method", "the name of a method"), ("params", "an object"), ("id", "any JSON")]

    /// Returns a single call as itself.
    static func pipeline(_ body: ArraySlice<UInt8>, _ limits: ClientProtocolLimits) throws(BodyRefusal) -> ServerCall {
        let lines = try body.withUnsafeBytes { values(in: $0) }.get()
        guard lines.count > 1 else { return try namedCall(body, limits) }
        var list = CallList(kind: "pipeline", roomLimit: pipelineLimit)
        for line in lines where list.excess == nil {
            let text = body.dropFirst(line.lowerBound).prefix(line.count)
            do { list.add(try namedCall(text, limits)) } catch { list.add(.invalid(error.error)) }
        }
        return .pipeline(try list.finish())
    }

    /// Leaves an error in the first value to `readBody`, which knows more causes.
    private static func values(in raw: UnsafeRawBufferPointer) -> Result<[Range<Int>], BodyRefusal> {
        var scanner = JSONScanner(raw, depthLimit: .max)
        var ranges: [Range<Int>] = []
        do {
            while !scanner.isAtEnd, ranges.count <= pipelineLimit {
                ranges.append(try scanner.value().range)
                scanner.skipWhitespace()
            }
        } catch {
            if !ranges.isEmpty { return .failure(BodyRefusal(isJSON: false, message: error.text(in: raw))) }
        }
        return .success(ranges)
    }

    private static func namedCall(_ text: ArraySlice<UInt8>, _ limits: ClientProtocolLimits) throws(BodyRefusal)
        -> ServerCall
    {
        var name = ""
        var parameters: ArraySlice<UInt8> = []
        let example: StaticString = #"{"method":"publish","params":{"channel":"news","data":"hello"}}"#
        try ServerAPI.readFields(text, limits, namedFields, example: example) { (field, reader) throws(JSONError) in
            switch field {
            case "method": name = try reader.keyword()
            case "params":
                let value = try reader.scanner.value()
                parameters = reader.slice(value.range)
            default: try reader.skip()
            }
        }
        let method = ServerMethod(rawValue: name)
        guard !name.isEmpty, !parameters.isEmpty || method?.needsFields != true else {
            throw BodyRefusal(isJSON: true, message: "the body must have a method and its params, as in \(example)")
        }
        guard let method else {
            let known = ServerMethod.allCases.map(\.rawValue).joined(separator: ", ")
            throw BodyRefusal(isJSON: true, message: "unknown method \"\(name.prefix(40))\": there are \(known)")
        }
        return try ServerAPI.decode(method, parameters, limits: limits)
    }
}
