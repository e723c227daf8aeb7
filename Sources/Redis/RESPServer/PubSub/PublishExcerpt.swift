import Rooms

/// What SLOWLOG shows of a publish. It does not keep a long message in memory.
struct PublishExcerpt {
    private let name: CommandSpelling
    private let channel: [UInt8]
    /// The beginning of the payload, and its whole length.
    private let payload: (start: [UInt8], length: Int)

    /// - Parameter body: an encoded `MessageBody`.
    init(_ name: CommandSpelling, channel: [UInt8], body: ArraySlice<UInt8>) {
        let whole = (try? MessageBody(decoding: body))?.payload ?? []
        self.name = name
        self.channel = channel
        payload = (Array(whole.prefix(RESPConnection.shownBytes)), whole.count)
    }

    var arguments: [[UInt8]] {
        [
            name.bytes, RESPConnection.shortened(channel, length: channel.count),
            RESPConnection.shortened(payload.start, length: payload.length),
        ]
    }
}
