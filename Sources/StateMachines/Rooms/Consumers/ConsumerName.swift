/// The name under which a room stores the position of a consumer. It is scoped to a user: Carl's `phone` is not the
/// same consumer as Ann's. Shared consumers, and clients without a user, use the bare name.
package enum ConsumerName {
    /// Separates the name from the user. Names that clients choose do not contain it.
    package static let separator: UInt8 = 0

    /// The maximum length of a name together with its user. A longer user id is truncated.
    package static let limit = 2048

    package static func make(_ name: some Collection<UInt8>, of user: [UInt8]) -> [UInt8] {
        user.isEmpty ? Array(name) : Array(name) + [separator] + user.prefix(limit - 1 - name.count)
    }

    /// Whether the nodes use the consumer themselves, for a webhook or to invalidate keys.
    package static func isInternal(_ consumer: [UInt8]) -> Bool { consumer.last == separator }

    package static func withoutUser(_ consumer: [UInt8]) -> [UInt8] {
        consumer.firstIndex(of: separator).map { Array(consumer[..<$0]) } ?? consumer
    }

    /// The reverse of `make`.
    package static func parts(of consumer: [UInt8]) -> (name: [UInt8], user: [UInt8]) {
        let name = withoutUser(consumer)
        return (name, Array(consumer.dropFirst(name.count + 1)))
    }
}
