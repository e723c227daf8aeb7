import JSON

/// Why the body of a server API request was refused, explained for the developer of the caller.
package struct BodyRefusal: Error, Equatable, Sendable {
    /// False if the body as a whole is unusable, which gets an HTTP error status in every error mode.
    package let isJSON: Bool
    package let message: String

    package var error: ClientError { ClientError(code: ClientError.badRequest.code, message: message) }
}

extension ServerAPI {
    /// Reads the body of a publish. Unknown, missing and mistyped fields are refused by name. Otherwise, a typo such as
    /// `idempotencyKey` would go unnoticed until a message is published twice. Slices share the storage of `body`.
    package static func decodePublish(
        _ body: ArraySlice<UInt8>,
        limits: ClientProtocolLimits = ClientProtocolLimits()
    ) throws(BodyRefusal) -> PublishRequest {
        var request = PublishRequest()
        var fields = PublishFields(limits: limits, isBroadcast: false)
        try readObject(body, limits, example: #"{"channel":"news","data":"hello"}"#) { (reader) throws(JSONError) in
            try fields.read(&reader, into: &request)
        }
        try fields.finish(&request)
        return request
    }

    /// Reads the body of a broadcast, which has `channels` in place of `channel`. Returns a publish for each of them.
    static func decodeBroadcast(
        _ body: ArraySlice<UInt8>,
        limits: ClientProtocolLimits
    ) throws(BodyRefusal) -> [PublishRequest] {
        var request = PublishRequest()
        var fields = PublishFields(limits: limits, isBroadcast: true)
        try readObject(body, limits, example: #"{"channels":["a","b"],"data":1}"#) { (reader) throws(JSONError) in
            try fields.read(&reader, into: &request)
        }
        try fields.finish(&request)
        return (fields.channels ?? []).map { channel in
            request.channel = channel
            return request
        }
    }

    static let channelForm = "the name of a room, a string of 1 to 255 bytes without control characters"

    /// Reads a body that is one JSON object. `take` must read exactly one value per call. Members that are null count
    /// as missing, except for the payload.
    static func readBody(
        _ body: ArraySlice<UInt8>,
        _ limits: ClientProtocolLimits,
        example: StaticString,
        _ take: (MemberName, inout FieldReader) throws(JSONError) -> Void
    ) throws(BodyRefusal) {
        try readObject(body, limits, example: example) { (reader) throws(JSONError) in try reader.fields(take) }
    }

    /// Lets `read` read the object that a body must consist of, and words the errors.
    @inline(__always)
    private static func readObject(
        _ body: ArraySlice<UInt8>,
        _ limits: ClientProtocolLimits,
        example: StaticString,
        _ read: (inout FieldReader) throws(JSONError) -> Void
    ) throws(BodyRefusal) {
        let problem = body.withUnsafeBytes { whole -> String? in
            let skipped = JSONScanner.lengthOfByteOrderMark(in: whole)
            let raw = UnsafeRawBufferPointer(rebasing: whole[skipped...])
            var reader = FieldReader(raw, frame: body, skipped: skipped, from: 0, depthLimit: limits.depth)
            reader.scanner.skipWhitespace()
            let start = reader.scanner.position
            guard start < raw.count, raw[start] == UInt8(ascii: "{"), raw.count < start + 2 || raw[start + 1] != 0
            else { return wholeProblem(raw, isBlank: start == raw.count, example) }
            do throws(JSONError) {
                try read(&reader)
                try reader.scanner.expectEnd()
                return nil
            } catch {
                return error.text(in: raw)
            }
        }
        if let problem { throw BodyRefusal(isJSON: false, message: problem) }
    }

    /// Names that other APIs use for the same fields.
    private static let synonyms = [
        "room": "channel", "topic": "channel", "message": "data", "content": "data", "payload": "data", "text": "data",
        "key": "idempotency_key", "ttl": "ttl_ms", "delay": "delay_ms",
    ]

    static func unknown(_ name: String, among fields: [String]) -> String {
        let near =
            NearestName.find(name, among: fields)
            ?? synonyms[name.lowercased()].flatMap { fields.contains($0) ? $0 : nil }
        let all = fields.isEmpty ? "none" : fields.joined(separator: ", ")
        let help = near.map { "did you mean \($0)?" } ?? "there are " + all
        return "unknown field \"\(name.prefix(40))\": \(help)"
    }

    /// Describes the problem of a body that does not start like a JSON object.
    private static func wholeProblem(_ raw: UnsafeRawBufferPointer, isBlank: Bool, _ example: StaticString) -> String {
        if isBlank { return "the body is empty: it must be a JSON object such as \(example)" }
        if [0, 0xFE, 0xFF].contains(raw[0]) || raw.count > 1 && raw[1] == 0 {
            return "the body is UTF-16 or UTF-32: send it as UTF-8"
        }
        return "the body must be a JSON object such as \(example)"
    }

    /// Returns the message of `{"error":{"code":…,"message":…}}`, which is the body of every refusal on the gateway's
    /// port. Returns nil for anything else.
    package static func errorMessage(in body: ArraySlice<UInt8>) -> String? {
        body.withUnsafeBytes { raw in
            var reader = FieldReader(raw, frame: body, from: 0, depthLimit: 8)
            var message: String?
            _ = try? reader.object { (reader, name) throws(JSONError) in
                guard case "error" = name else { return try reader.skip() }
                try reader.object { (reader, name) throws(JSONError) in
                    guard case "message" = name else { return try reader.skip() }
                    message = String(decoding: try reader.text(), as: UTF8.self)
                }
            }
            return message
        }
    }
}
