import FoundationEssentials

/// The only user of Foundation's coders. Everything that works on bytes uses the `JSON` target instead.
package enum AdminJSON {
    package static func encode(_ value: some Encodable) -> String {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return (try? encoder.encode(value)).map { String(decoding: $0, as: UTF8.self) } ?? "{}"
    }

    package static func decode<Value: Decodable>(_ type: Value.Type, from json: [UInt8]) throws -> Value {
        try JSONDecoder().decode(type, from: Data(json))
    }
}

/// An answer of the admin port.
package protocol AdminReport: Codable {}

extension AdminReport {
    package init(json: [UInt8]) throws { self = try AdminJSON.decode(Self.self, from: json) }

    package func json() -> String { AdminJSON.encode(self) }
}
