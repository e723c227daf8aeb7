import JSON
import Primitives

extension PublishRequest {
    /// The longest key that clients and backends may choose.
    static let keyLimit = 255

    /// Reads a publish of the client protocol. It is invalid without a channel, or without exactly one of `data` and
    /// `b64data`, unless it removes a key.
    mutating func read(_ reader: inout FieldReader, limits: ClientProtocolLimits) throws(JSONError) {
        var payload = PayloadFields()
        var type: UInt64 = 0
        try reader.object { (reader, name) throws(JSONError) in
            switch name {
            case "data", "b64data": try payload.take(name, &reader)
            case "type": type = try reader.choice()
            case "key": key = Array(try reader.text(limit: PublishRequest.keyLimit))
            case "removed": isRemoval = try reader.boolean()
            default: try member(name, &reader, limits)
            }
        }
        payload.assign(to: &self, limits.base64JSON)
        finish(type: type)
        if channel.isEmpty || payload.problem != nil && !isRemoval { reader.isBad = true }
    }

    /// Only with the type 1 do `key` and `removed` count.
    @inline(__always)
    mutating func finish(type: UInt64) {
        if type == 1 { key = key ?? [] } else { (key, isRemoval) = (nil, false) }
        if type > 1 { unsupported.append("type") }
    }

    /// Reads one member other than the payload.
    mutating func member(
        _ name: MemberName,
        _ reader: inout FieldReader,
        _ limits: ClientProtocolLimits
    ) throws(JSONError) {
        switch name {
        case "channel": channel = try reader.channel(limit: limits.channel)
        case "idempotency_key": idempotencyKey = try reader.text(limit: limits.name)
        case "ttl_ms": timeToLive = try reader.number()
        case "tags": tags = try PublishRequest.tags(&reader)
        case "producer": producer = try PublishRequest.producer(&reader, limits)
        case "delta": if try !reader.isUnused() { unsupported.append("delta") }
        case "skip_history": if try !reader.isUnused() { unsupported.append("skip_history") }
        case "version": if try !reader.isUnused() { unsupported.append("version") }
        case "version_epoch": if try !reader.isUnused() { unsupported.append("version_epoch") }
        default: try reader.skip()
        }
    }

    /// Returns an object of strings without its null members, or nil if `json` is anything else.
    package static func tags(in json: ArraySlice<UInt8>) -> ArraySlice<UInt8>? {
        json.withUnsafeBytes { raw in
            var reader = FieldReader(raw, frame: json, from: 0, depthLimit: 1)
            let read = try? tags(&reader)
            return reader.isBad ? nil : read
        }
    }

    static func tags(_ reader: inout FieldReader) throws(JSONError) -> ArraySlice<UInt8> {
        reader.scanner.skipWhitespace()
        let start = reader.scanner
        var hasNull = false
        let isPresent = try reader.object(namesAreData: true) { (reader, _) throws(JSONError) in
            switch try reader.scanner.value().kind {
            case .string: break
            case .null: hasNull = true
            default: reader.isBad = true
            }
        }
        guard hasNull else { return isPresent ? reader.slice(start.position..<reader.scanner.position) : [] }
        return try strings(ofObjectAt: start)[...]
    }

    /// Returns the object with only those members that are strings.
    private static func strings(ofObjectAt start: JSONScanner) throws(JSONError) -> [UInt8] {
        var (scanner, tags) = (start, [UInt8(ascii: "{")])
        try scanner.enterObject()
        while let name = try scanner.nextMember() {
            let value = try scanner.value()
            guard value.kind == .string else { continue }
            if tags.count > 1 { tags.append(UInt8(ascii: ",")) }
            tags += scanner.base[name.range.lowerBound..<value.range.upperBound]
        }
        return tags + [UInt8(ascii: "}")]
    }

    private static func producer(
        _ reader: inout FieldReader,
        _ limits: ClientProtocolLimits
    ) throws(JSONError) -> ProducerField? {
        var producer = ProducerField(id: [], epoch: 0, sequence: 0)
        var found = 0
        let isPresent = try reader.object { (reader, name) throws(JSONError) in
            switch name {
            case "id": producer.id = try reader.text(limit: limits.name)
            case "epoch":
                producer.epoch = try reader.number()
                found |= 1
            case "seq":
                producer.sequence = try reader.number()
                found |= 2
            default: try reader.skip()
            }
        }
        guard isPresent else { return nil }
        if producer.id.isEmpty || found != 3 { reader.isBad = true }
        return producer
    }
}
