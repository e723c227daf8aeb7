/// The answer to `/clients` and to `/disconnect`.
package struct ClientList: Decodable, Sendable {
    package struct Connection: Decodable, Sendable {
        private struct State: Decodable, Sendable { var channels: [String: [String: Int]] }

        private enum CodingKeys: String, CodingKey {
            case user, node, address, state
            case since = "connected_at_ms"
            case lag = "lag_bytes"
        }

        package let user: String
        package let node: String
        package let address: String
        /// Milliseconds since 1970.
        package let since: UInt64
        /// The bytes that wait to be written to it.
        package let lag: Int
        private let state: State

        package var rooms: [String] { state.channels.keys.sorted() }
    }

    private enum CodingKeys: String, CodingKey {
        case connections, total, unreached, cursor
        case disconnected = "num_clients"
    }

    /// By their ids.
    package let connections: [String: Connection]?
    /// How many connections match, including those beyond the limit.
    package let total: Int?
    /// Where the next page starts, if there is one.
    package let cursor: String?
    package let disconnected: Int?
    /// The nodes that have not answered.
    package let unreached: [String]?

    package init(json: [UInt8]) throws {
        struct Answer: Decodable { var result: ClientList }
        self = try AdminJSON.decode(Answer.self, from: json).result
    }
}
