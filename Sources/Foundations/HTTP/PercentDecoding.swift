import Primitives

/// Percent-decoding of RFC 3986, 2.1.
package enum PercentDecoding {
    /// Returns `bytes` themselves if nothing in them is encoded.
    package static func decode(_ bytes: ArraySlice<UInt8>, plusIsSpace: Bool) throws(HTTPError) -> ArraySlice<UInt8> {
        let (percent, space) = (UInt8(ascii: "%"), UInt8(ascii: plusIsSpace ? "+" : " "))
        guard var index = bytes.firstIndex(where: { $0 == percent || $0 == space }) else { return bytes }
        var out: [UInt8] = []
        out.reserveCapacity(bytes.count)
        out += bytes[..<index]
        while index < bytes.endIndex {
            let byte = bytes[index]
            index += 1
            if byte == percent {
                guard index + 2 <= bytes.endIndex, let high = Hex.value(bytes[index]),
                    let low = Hex.value(bytes[index + 1])
                else { throw .malformedPercentEncoding }
                out.append(high << 4 | low)
                index += 2
            } else {
                out.append(byte == space ? 0x20 : byte)
            }
        }
        return out[...]
    }
}

/// The parameters of a URL's query, still percent-encoded. One without `=` has an empty value.
package struct QueryParameters: Sequence, IteratorProtocol {
    private var rest: ArraySlice<UInt8>

    package init(_ query: ArraySlice<UInt8>) { rest = query }

    package mutating func next() -> (name: ArraySlice<UInt8>, value: ArraySlice<UInt8>)? {
        let ampersand = UInt8(ascii: "&")
        guard let start = rest.firstIndex(where: { $0 != ampersand }) else { return nil }
        let pair = rest[start...].prefix { $0 != ampersand }
        rest = rest[pair.endIndex...]
        let equals = pair.firstIndex(of: UInt8(ascii: "=")) ?? pair.endIndex
        return (pair[..<equals], pair[equals...].dropFirst())
    }
}
