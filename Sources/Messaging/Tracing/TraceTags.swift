import JSON
import Primitives

/// A valid `traceparent`. Source: https://www.w3.org/TR/trace-context/#traceparent-header
package struct TraceParent: Equatable, Sendable {
    private static let length = 55

    /// In version 00, whichever version it came in.
    package let text: String
    let traceID: [UInt8]
    let spanID: [UInt8]
    private let flags: UInt8

    package init?(_ text: ArraySlice<UInt8>) {
        let dash = UInt8(ascii: "-")
        let (known, rest) = (text.prefix(TraceParent.length), text.dropFirst(TraceParent.length))
        let parts = known.split(separator: dash).map { Hex.decode(Array($0)) ?? [] }
        guard parts.map(\.count) == [1, 16, 8, 1], !known.contains(where: { (0x41...0x46).contains($0) }),
            parts[0] != [0xFF], rest.isEmpty || parts[0] != [0] && rest.first == dash,
            parts[1...2].allSatisfy({ id in id.contains { $0 != 0 } })
        else { return nil }
        self.text = "00" + String(decoding: known.dropFirst(2), as: UTF8.self)
        traceID = parts[1]
        spanID = parts[2]
        flags = parts[3][0]
    }

    /// Every node comes to the same decision.
    ///
    /// - Parameter ratio: the share of all traces. With nil, the publisher decides.
    package func isSampled(ratio: Double?) -> Bool {
        guard let ratio else { return flags & 1 != 0 }
        let low: UInt64 = traceID.suffix(8).reduce(0) { $0 << 8 | UInt64($1) }
        return Double(low >> 11) < ratio * 0x1p53
    }
}

/// What ties a message to the request that caused it. It travels in the message's tags, and in HTTP headers. Values
/// that are not valid are left out.
package struct TraceTags: Equatable, Sendable {
    package private(set) var parent: TraceParent?
    private(set) var state: String?
    private(set) var correlationID: String?

    package init() {}

    /// - Parameter id: from the header `X-Request-ID`, or the tag `correlation_id`.
    package init(parent: ArraySlice<UInt8>?, state: ArraySlice<UInt8>?, id: ArraySlice<UInt8>?) {
        func line(_ text: ArraySlice<UInt8>?, limit: Int) -> String? {
            guard let text, (1...limit).contains(text.count), text.allSatisfy({ (0x20...0x7E).contains($0) }) else {
                return nil
            }
            return String(decoding: text, as: UTF8.self)
        }
        self.parent = parent.flatMap { TraceParent($0) }
        self.state = self.parent == nil ? nil : line(state, limit: 512)
        correlationID = line(id, limit: TracedMessage.idBytesMax)
    }

    /// - Parameter tags: a JSON object, or empty.
    package init(tags: ArraySlice<UInt8>) {
        let members = tags.isEmpty ? nil : try? JSONMembers(Array(tags))
        self.init(
            parent: members?.text("traceparent")?[...],
            state: members?.text("tracestate")?[...],
            id: members?.text("correlation_id")?[...]
        )
    }

    package var members: [(name: String, value: String)] { fields(namingID: "correlation_id") }
    package var headers: [(name: String, value: String)] { fields(namingID: "X-Request-ID") }

    private func fields(namingID id: String) -> [(name: String, value: String)] {
        let all: [(String, String?)] = [("traceparent", parent?.text), ("tracestate", state), (id, correlationID)]
        return all.compactMap { name, value in value.map { (name: name, value: $0) } }
    }

    /// Returns `tags` with those of these that it does not have yet, or unchanged if they would exceed `limit` bytes.
    package func added(to tags: ArraySlice<UInt8>, limit: Int) -> ArraySlice<UInt8> {
        var added = members
        guard !added.isEmpty, let own = tags.isEmpty ? [] : (try? JSONMembers(Array(tags)))?.names else { return tags }
        // A `tracestate` only belongs to the `traceparent` that it came with.
        added.removeAll { own.contains($0.name) || $0.name == "tracestate" && own.contains("traceparent") }
        guard !added.isEmpty, own.count + added.count <= JSONScanner.memberLimit else { return tags }
        // The start stays as it is, because whitespace there has a meaning (`Base64JSON`).
        var out = tags.lastIndex(of: UInt8(ascii: "}")).map { Array(tags[..<$0]) } ?? [UInt8(ascii: "{")]
        if !own.isEmpty { out.append(UInt8(ascii: ",")) }
        out += added.map { #""\#($0.name)":\#(json: $0.value)"# }.joined(separator: ",").utf8
        out.append(UInt8(ascii: "}"))
        return out.count <= limit ? out[...] : tags
    }
}
