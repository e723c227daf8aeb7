/// The name under which a room stores the position of a consumer. It belongs to a user: Carl's `phone` is another one
/// than Ann's. Consumers that share a position, and clients without a user, have the name alone.
package enum ConsumerName {
    /// Separates the name from the user. Names that clients choose do not contain it.
    package static let separator: UInt8 = 0

    /// The longest name with its user. Of a longer user, the beginning counts.
    package static let limit = 2048

    package static func make(_ name: some Collection<UInt8>, of user: [UInt8]) -> [UInt8] {
        user.isEmpty ? Array(name) : Array(name) + [separator] + user.prefix(limit - 1 - name.count)
    }

    package static func withoutUser(_ consumer: [UInt8]) -> [UInt8] {
        consumer.firstIndex(of: separator).map { Array(consumer[..<$0]) } ?? consumer
    }
}
