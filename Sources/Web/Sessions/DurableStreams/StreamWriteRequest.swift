import HTTP
import JSON
import Primitives
import Rooms

/// A validated PUT, POST or DELETE request for a stream.
struct StreamWriteRequest {
    /// Without its author and messages.
    private(set) var command: StreamCommand
    private(set) var payloads: [ArraySlice<UInt8>] = []
    private let fields: HTTPFields

    /// - Parameter isStrict: only PUT creates a stream.
    init(_ head: HTTPRequestHead, body: [UInt8], isStrict: Bool) throws(StreamFailure) {
        fields = head.fields
        command = StreamCommand(head.method == .put ? .create : head.method == .post ? .append : .delete)
        guard command.action != .delete else { return }
        command.closes = fields.text("stream-closed")?.lowercased() == "true"
        if command.action == .create { try readCreate(body) } else { try readAppend(body) }
        // An unused room counts as an empty JSON stream.
        if command.action == .append, !isStrict, !payloads.isEmpty, command.options.isJSON {
            command.action = .appendOrCreate
        }
    }

    private mutating func readCreate(_ body: [UInt8]) throws(StreamFailure) {
        guard fields.first("stream-forked-from") == nil else {
            throw StreamFailure(.notImplemented, "forks are not supported")
        }
        command.options.contentType = try contentType() ?? StreamOptions.json
        command.options.lifetime = try lifetime()
        if !body.isEmpty { payloads = try messages(in: body) }
    }

    private mutating func readAppend(_ body: [UInt8]) throws(StreamFailure) {
        command.producer = try producer()
        command.writerSequence = Array(try field("Stream-Seq") ?? [])
        if body.isEmpty, command.closes { return }
        guard !body.isEmpty else { throw invalid("an append needs a body, or Stream-Closed: true") }
        guard let type = try contentType() else { throw invalid("Content-Type is missing: send application/json") }
        command.options.contentType = type
        payloads = try messages(in: body)
        guard !payloads.isEmpty else { throw invalid("an empty array appends nothing: send [[]] to append one") }
    }

    private func invalid(_ reason: String) -> StreamFailure { StreamFailure(.badRequest, reason) }

    private func field(_ name: String) throws(StreamFailure) -> ArraySlice<UInt8>? {
        let (first, count) = HTTPFieldName.lend(name) { (fields.first($0), fields.count(of: $0)) }
        guard let value = first else { return nil }
        guard value.count <= StreamCommand.fieldBytesMax, count == 1 else {
            throw invalid("\(name) must occur once, with at most \(StreamCommand.fieldBytesMax) bytes")
        }
        return value
    }

    private func contentType() throws(StreamFailure) -> String? {
        guard let value = try field("Content-Type"), !value.isEmpty else { return nil }
        let type = value.prefix { $0 != UInt8(ascii: ";") && $0 > 0x20 }
        // JSON has no parameters.
        if Octet.equalsIgnoringCase(type, StreamOptions.json) { return StreamOptions.json }
        guard type.split(separator: UInt8(ascii: "/")).count == 2, type.allSatisfy({ $0 < 0x7F }) else {
            throw invalid("Content-Type must be a media type, such as application/json")
        }
        let mediaType = String(decoding: type, as: UTF8.self).lowercased()
        let parameters = value.drop { $0 != UInt8(ascii: ";") }
        // They become part of the readers' header, which must be printable.
        let keepsParameters = parameters.allSatisfy { $0 >= 0x20 && $0 < 0x7F }
        return keepsParameters ? mediaType + String(decoding: parameters, as: UTF8.self) : mediaType
    }

    private func lifetime() throws(StreamFailure) -> StreamOptions.Lifetime {
        switch (try field("Stream-TTL"), try field("Stream-Expires-At")) {
        case (nil, nil): return .unlimited
        case (let text?, nil):
            guard let seconds = StreamProtocol.number(text), text.elementsEqual(String(seconds).utf8) else {
                throw invalid("Stream-TTL must be a whole number of seconds, without a sign or leading zeros")
            }
            return .idle(seconds: UInt32(clamping: seconds))
        case (nil, let text?):
            guard let time = ISOTime.parse(text) else { throw invalid("Stream-Expires-At must be \(ISOTime.form)") }
            return .until(time)
        default: throw invalid("send either Stream-TTL or Stream-Expires-At, not both")
        }
    }

    private func producer() throws(StreamFailure) -> ProducerStamp? {
        let (id, epoch, sequence) = (try field("Producer-Id"), try field("Producer-Epoch"), try field("Producer-Seq"))
        if id == nil, epoch == nil, sequence == nil { return nil }
        guard let id, !id.isEmpty, let epoch, let sequence else {
            throw invalid("Producer-Id, Producer-Epoch and Producer-Seq must be sent together")
        }
        guard let epoch = StreamProtocol.number(epoch), let sequence = StreamProtocol.number(sequence) else {
            throw invalid("Producer-Epoch and Producer-Seq must be whole numbers below 2^53")
        }
        return ProducerStamp(id: id, epoch: epoch, sequence: sequence)
    }

    /// Each element of a JSON array is a message. Any other body is a single one.
    private func messages(in body: [UInt8]) throws(StreamFailure) -> [ArraySlice<UInt8>] {
        guard command.options.isJSON else { return [body[...]] }
        let json = JSONScanner.withoutByteOrderMark(body[...])
        let ranges = try json.withUnsafeBytes(elements).get()
        guard ranges.count <= StreamCommand.messagesMax else {
            throw StreamFailure(.contentTooLarge, "at most \(StreamCommand.messagesMax) messages per request")
        }
        return ranges.map { json.dropFirst($0.lowerBound).prefix($0.count) }
    }

    private func elements(of json: UnsafeRawBufferPointer) -> Result<[Range<Int>], StreamFailure> {
        var scanner = JSONScanner(json)
        var ranges: [Range<Int>] = []
        do throws(JSONError) {
            if try scanner.peek() == UInt8(ascii: "[") {
                try scanner.enterArray()
                while try scanner.nextElement() { ranges.append(try scanner.value().range) }
            } else {
                ranges = [try scanner.value().range]
            }
            try scanner.expectEnd()
            return .success(ranges)
        } catch {
            return .failure(invalid("invalid JSON at " + error.text(in: json)))
        }
    }
}
