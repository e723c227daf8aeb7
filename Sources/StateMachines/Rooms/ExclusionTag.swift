/// The tag that names a connection which must not get its message. It is always the first, so that a delivery need not
/// parse the others.
package enum ExclusionTag {
    package static var name: StaticString { "vencejo.exclude" }
    private static let start = Array(#"{"\#(name)":""#.utf8)

    /// - Parameters:
    ///   - client: needs no escapes.
    ///   - others: a JSON object without white space.
    package static func adding(_ client: ArraySlice<UInt8>, to others: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        (start + client + (others.count > 2 ? "\"," : "\"").utf8 + others.dropFirst())[...]
    }

    package static func client(in tags: ArraySlice<UInt8>) -> ArraySlice<UInt8>? {
        tags.starts(with: start) ? tags.dropFirst(start.count).prefix { $0 != UInt8(ascii: "\"") } : nil
    }

    static func removed(from tags: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        guard let client = client(in: tags) else { return tags }
        let rest = tags[client.endIndex...].dropFirst().drop { $0 != UInt8(ascii: "\"") }
        return rest.isEmpty ? [] : tags.prefix(1) + rest
    }
}
