import JSON

/// Prevents spoofing. `/ws` clients read a message's sender and room from its payload, but an SDK client can put
/// anything there.
package enum PlainAttribution {
    /// Whether the payload is a JSON object with `"type":"message"`.
    package static func isMessage(_ payload: ArraySlice<UInt8>) -> Bool { otherMembers(of: payload) != nil }

    /// Returns a message with the true `user` and `room`, and any other payload unchanged.
    package static func correct(
        _ payload: ArraySlice<UInt8>,
        user: ArraySlice<UInt8>,
        room: ArraySlice<UInt8>
    ) -> ArraySlice<UInt8> {
        guard let members = otherMembers(of: payload) else { return payload }
        var out: [UInt8] = []
        out.reserveCapacity(payload.count + user.count + room.count + 20)
        var object = JSONObjectWriter(&out)
        for member in members {
            out += payload.dropFirst(member.lowerBound).prefix(member.count)
            out.append(UInt8(ascii: ","))
        }
        object.text("user", user, &out)
        object.text("room", room, &out)
        object.end(&out)
        return out[...]
    }

    /// The byte ranges of a message's members other than `user` and `room`. Nil if the payload is not a message.
    /// Parsers disagree about duplicate names, so every occurrence counts.
    private static func otherMembers(of payload: ArraySlice<UInt8>) -> [Range<Int>]? {
        try? payload.withUnsafeBytes { raw -> [Range<Int>]? in
            var scanner = JSONScanner(raw, depthLimit: .max)
            var members: [Range<Int>] = []
            var isMessage = false
            try scanner.enterObject()
            while let name = try scanner.nextMember() {
                let value = try scanner.value()
                if scanner.isText(name, "user") || scanner.isText(name, "room") { continue }
                if scanner.isText(name, "type"), value.kind == .string, scanner.isText(value, "message") {
                    isMessage = true
                }
                members.append(name.range.lowerBound..<value.range.upperBound)
            }
            return isMessage ? members : nil
        }
    }
}
