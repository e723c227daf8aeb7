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

    private mutating func add(_ decode: () throws(BodyRefusal) -> ServerCall) throws(BodyRefusal) {
        let call: ServerCall
        do { call = try decode() } catch { call = .invalid(error.error) }
        calls.append(call)
        rooms += max(1, call.steps.count)
        lists += call.listCount
        guard rooms <= roomLimit else {
            throw BodyRefusal(isJSON: false, message: "a \(kind) may name at most \(roomLimit) rooms: split it")
        }
        guard lists <= ServerAPI.listLimit else {
            let message = "a \(kind) may have at most \(ServerAPI.listLimit) commands that answer with lists: split it"
            throw BodyRefusal(isJSON: false, message: message)
        }
    }

    // MARK: Batches

    static func batch(_ body: ArraySlice<UInt8>, _ limits: ClientProtocolLimits) throws(BodyRefusal) -> ServerCall {
        var commands: [ArraySlice<UInt8>]?
        var isParallel = false
        let example: StaticString = #"{"commands":[{"publish":{"channel":"news","data":"hello"}}]}"#
        let fields = [
            ("commands", "a list of at most \(ServerAPI.channelLimit) objects, each with one method"),
            ("parallel", "true or false"),
        ]
        do {
            try ServerAPI.readFields(body, limits, fields, example: example) { (name, reader) throws(JSONError) in
                guard case "commands" = name else {
                    isParallel = try reader.boolean()
                    return
                }
                commands = []
                try reader.list(limit: ServerAPI.channelLimit) { (reader) throws(JSONError) in
                    let value = try reader.scanner.value()
                    commands?.append(reader.slice(value.range))
                }
            }
        } catch {
            // Libraries expect `replies` in every response with status 200.
            throw BodyRefusal(isJSON: false, message: error.message)
        }
        guard let commands else { throw BodyRefusal(isJSON: false, message: "commands is missing, as in \(example)") }
        var list = CallList(kind: "batch", roomLimit: ServerAPI.channelLimit)
        for (index, text) in commands.enumerated() {
            var path = "commands[\(index)]"
            try list.add { () throws(BodyRefusal) in
                do throws(BodyRefusal) {
                    let (method, body) = try command(text, limits)
                    path += "." + method.rawValue
                    return try ServerAPI.decode(method, body, limits: limits)
                } catch {
                    throw BodyRefusal(isJSON: true, message: "\(path): \(error.message)")
                }
            }
        }
        return .batch(list.calls, isParallel: isParallel)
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

    /// Returns a single call as itself.
    static func pipeline(_ body: ArraySlice<UInt8>, _ limits: ClientProtocolLimits) throws(BodyRefusal) -> ServerCall {
        let lines = try body.withUnsafeBytes { values(in: $0) }.get()
        guard lines.count > 1 else { return try namedCall(body, limits) }
        var list = CallList(kind: "pipeline", roomLimit: pipelineLimit)
        for line in lines {
            let text = body.dropFirst(line.lowerBound).prefix(line.count)
            try list.add { () throws(BodyRefusal) in try namedCall(text, limits) }
        }
        return .pipeline(list.calls)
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
        let fields = [("method", "the name of a method"), ("params", "an object"), ("id", "any JSON")]
        try ServerAPI.readFields(text, limits, fields, example: example) { (field, reader) throws(JSONError) in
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
