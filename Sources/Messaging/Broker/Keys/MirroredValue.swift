import JSON
import Primitives

/// The value of a Redis key as it appears in a room that mirrors the key.
package struct MirroredValue {
    package let json: [UInt8]

    /// - Parameters:
    ///   - deadline: in milliseconds since 1970, or 0.
    ///   - parts: the content, in pairs for hashes and sorted sets. Without it, only `version` shows a change.
    package init(type: String, deadline: UInt64, version: UInt64, parts: [[UInt8]]?) {
        var out: [UInt8] = []
        var object = JSONObjectWriter(&out)
        object.text("type", type, &out)
        if let parts {
            object.name("value", &out)
            switch type {
            case "string": MirroredValue.append(parts.first ?? [], to: &out)
            case "hash", "zset": MirroredValue.append(pairs: parts, areScores: type == "zset", to: &out)
            default:
                out.append(UInt8(ascii: "["))
                for (index, part) in parts.enumerated() {
                    if index > 0 { out.append(UInt8(ascii: ",")) }
                    MirroredValue.append(part, to: &out)
                }
                out.append(UInt8(ascii: "]"))
            }
        } else {
            object.epoch("version", version, &out)
        }
        if deadline > 0 { object.number("expires_at_ms", deadline, &out) }
        object.end(&out)
        json = out
    }

    private static func append(pairs: [[UInt8]], areScores: Bool, to out: inout [UInt8]) {
        var object = JSONObjectWriter(&out)
        for index in stride(from: 1, to: pairs.count, by: 2) {
            object.name(text: pairs[index - 1][...], &out)
            // JSON has no number for a score of `inf`.
            let isNumber = areScores && pairs[index].withUnsafeBytes(PayloadForm.isJSON)
            if isNumber { out += pairs[index] } else { append(pairs[index], to: &out) }
        }
        object.end(&out)
    }

    private static func append(_ string: [UInt8], to out: inout [UInt8]) {
        guard !string.withUnsafeBytes(UTF8Text.isValid) else { return JSONWriter.append(text: string[...], to: &out) }
        var object = JSONObjectWriter(&out)
        object.text("base64", Base64.standard.encode(string)[...], &out)
        object.end(&out)
    }
}
