/// A message that a script publishes.
package struct KeyPublication: Equatable, Sendable {
    /// The name of the channel. That of a shard channel begins with `shardPrefix`.
    package let channel: [UInt8]
    package let payload: [UInt8]

    /// The maximum length of a channel's name in bytes.
    package static let channelMax = 248

    /// The shard channel `x` is the room whose name is this prefix and `x`. This keeps it apart from the channel `x`,
    /// as in Redis. Clients cannot reach it in any other way, because names of channels may not begin with the prefix,
    /// and no pattern matches it.
    package static let shardPrefix = Array("\u{1}shard:".utf8)

    /// Returns nil if no channel can have this name.
    init?(channel: [UInt8], _ payload: [UInt8], isSharded: Bool) {
        guard !channel.isEmpty, channel.count <= KeyPublication.channelMax,
            !channel.starts(with: KeyPublication.shardPrefix)
        else { return nil }
        self.channel = isSharded ? KeyPublication.shardPrefix + channel : channel
        self.payload = payload
    }
}
