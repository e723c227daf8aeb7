/// The HTTP API's answer to a batch of `map_publish`.
package struct TableReplies: Decodable, Sendable {
    package struct Failure: Decodable, Sendable {
        package let message: String
        package let temporary: Bool?
    }

    package struct Reply: Decodable, Sendable {
        package struct Result: Decodable, Sendable { package let suppressed: Bool? }

        private enum CodingKeys: String, CodingKey {
            case result = "map_publish"
            case error
        }

        package let result: Result?
        package let error: Failure?
    }

    package let replies: [Reply]?
    /// The whole batch was refused.
    package let error: Failure?

    package init(json: [UInt8]) throws { self = try AdminJSON.decode(TableReplies.self, from: json) }
}
