import JSON
import Primitives
import Rooms

/// The payload of a message on a channel: the message's JSON itself, so that other programs can read and write it.
///
/// Messages with tags, their own time to live, or binary data do not fit this form. They are sent as an object
/// `{"vencejo":{…},"data":…}`. A message that starts like such an object is wrapped too.
package enum ChannelPayload {
    private static let envelopePrefix = Array(#"{"vencejo":"#.utf8)

    /// The namespace's time to live is omitted, because receivers add `policyTimeToLive` themselves.
    package static func encode(_ body: ArraySlice<UInt8>, policyTimeToLive: UInt64) -> [UInt8] {
        var message = (try? MessageBody(decoding: body)) ?? MessageBody(payload: body, isJSON: false)
        let form = message.isJSON ? PayloadForm.json : PayloadForm.classifyOpaque(message.payload)
        let ttl = message.timeToLive == policyTimeToLive ? 0 : message.timeToLive
        if ttl == 0 { message.moveMarkToPayload() }
        var out: [UInt8] = []
        let isPlain = ttl == 0 && message.tags.isEmpty && form == .json && !message.payload.starts(with: envelopePrefix)
        if !isPlain {
            out += envelopePrefix
            out.append(UInt8(ascii: "{"))
            var isFirst = true
            func name(_ text: String) {
                if !isFirst { out.append(UInt8(ascii: ",")) }
                isFirst = false
                out += Array("\"\(text)\":".utf8)
            }
            if ttl > 0 {
                name("ttl")
                JSONWriter.append(number: ttl, to: &out)
            }
            if !message.tags.isEmpty {
                name("tags")
                JSONWriter.append(value: message.tags, to: &out)
            }
            if form != .json {
                name("form")
                JSONWriter.append(text: form == .text ? "text" : "hex", to: &out)
            }
            out += Array(#"},"data":"#.utf8)
        }
        switch form {
        case .json: JSONWriter.append(value: message.payload, to: &out)
        case .text: JSONWriter.append(text: message.payload, to: &out)
        case .binary: JSONWriter.append(text: Hex.encode(message.payload)[...], to: &out)
        }
        if !isPlain { out.append(UInt8(ascii: "}")) }
        return out
    }

    /// Converts a payload from any publisher to a message body. If it is not JSON, it is text or binary data.
    package static func decode(_ payload: [UInt8], policyTimeToLive: UInt64) -> [UInt8] {
        if payload.starts(with: envelopePrefix), let message = unwrap(payload, policyTimeToLive) {
            return message.encoded()
        }
        var message = MessageBody(
            payload: payload[...],
            isJSON: PayloadForm.classify(payload[...]) == .json,
            timeToLive: policyTimeToLive
        )
        message.moveMarkToTags()
        return message.encoded()
    }

    private static func unwrap(_ payload: [UInt8], _ policyTimeToLive: UInt64) -> MessageBody? {
        payload.withUnsafeBytes { raw -> MessageBody? in
            var scanner = JSONScanner(raw)
            var message = MessageBody(payload: [], timeToLive: policyTimeToLive)
            var form = PayloadForm.json
            var data: JSONValue?
            do throws(JSONError) {
                try scanner.enterObject()
                while let member = try scanner.nextMember() {
                    guard scanner.isText(member, "vencejo") else {
                        guard scanner.isText(member, "data") else { return nil }
                        data = try scanner.value()
                        continue
                    }
                    try scanner.enterObject()
                    while let member = try scanner.nextMember() {
                        let value = try scanner.value()
                        if scanner.isText(member, "ttl") {
                            guard let ttl = scanner.unsigned(value) else { return nil }
                            message.timeToLive = ttl
                        } else if scanner.isText(member, "tags") {
                            guard value.kind == .object else { return nil }
                            message.tags = payload[value.range]
                        } else if scanner.isText(member, "form") {
                            guard value.kind == .string else { return nil }
                            form = scanner.isText(value, "hex") ? .binary : .text
                        } else {
                            return nil
                        }
                    }
                }
                try scanner.expectEnd()
            } catch {
                return nil
            }
            guard let data else { return nil }
            guard form != .json else {
                message.payload = payload[data.range]
                return message
            }
            guard data.kind == .string else { return nil }
            let text = scanner.text(data)
            message.isJSON = false
            if form == .text {
                message.payload = text[...]
            } else {
                // Nodes only write lower case.
                guard let bytes = Hex.decode(text), Hex.encode(bytes) == text else { return nil }
                message.payload = bytes[...]
            }
            return message
        }
    }
}
