import Primitives
import RESP

/// A message that a script or a transaction publishes.
package struct KeyPublication: Equatable, Sendable {
    /// The name of the channel. That of a shard channel begins with `shardPrefix`.
    package let channel: [UInt8]
    package let payload: [UInt8]
    /// Its number in the `ForwardingQueue`. Nil if the owner sends it only once.
    package fileprivate(set) var number: UInt64?
    /// Where the replies of its batch have `placeholder`, which the owner replaces with the room's answer.
    package fileprivate(set) var replyOffset: Int?

    /// The hidden command for a transaction's PUBLISH to a stored room: `.publish channel payload`. Since feature level
    /// 5.
    package static let command = ".publish"
    package static let placeholder = Array(":0\r\n".utf8)

    /// The maximum length of a channel's name in bytes.
    package static let channelMax = 248

    /// The shard channel `x` is the room whose name is this prefix and `x`. This keeps it apart from the channel `x`,
    /// as in Redis. Clients cannot reach it in any other way, because names of channels may not begin with the prefix,
    /// and no pattern matches it.
    package static let shardPrefix = Array("\u{1}shard:".utf8)

    /// Returns nil if no channel can have this name.
    init?(channel: BorrowedBytes, _ payload: BorrowedBytes, isSharded: Bool) {
        guard !channel.isEmpty, channel.count <= KeyPublication.channelMax,
            !channel.starts(with: KeyPublication.shardPrefix)
        else { return nil }
        self.channel = isSharded ? KeyPublication.shardPrefix + channel : channel.owned
        self.payload = payload.owned
    }
}

extension Keyspace {
    /// Publishes a script's message. Returns an error if its room is stored and the forwarding queue cannot take it.
    mutating func publish(_ publication: KeyPublication) -> String? {
        recorder.abandon()
        var publication = publication
        if messages.channels.contains(publication.channel) {
            guard !messages.isFull else { return ForwardingQueue.refusal }
            let limit = ForwardingQueue.messageBytesMax - publication.channel.count
            if level >= FeatureLevel.forwardingLimit, publication.payload.count > limit {
                return ChannelLimits.refusal(limit: limit)
            }
            publication.number = messages.add(publication.payload, to: publication.channel)
        }
        publications.append(publication)
        return nil
    }

    /// A transaction is refused as a whole if the forwarding queue is full, so its messages are always accepted.
    mutating func publishInTransaction(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        guard call.count == 3, !isReading,
            var publication = KeyPublication(channel: call[1], call[2], isSharded: false)
        else { throw .syntax }
        publication.number = messages.add(publication.payload, to: publication.channel)
        publication.replyOffset = reply.count
        publications.append(publication)
        reply.raw(KeyPublication.placeholder)
    }
}
