/// What SLOWLOG would show of a publish in flight. It takes one allocation, because it is rarely needed.
struct PublishExcerpt {
    private static let limit = RESPConnection.shownBytes

    /// The beginnings of the command's name, the channel and the payload.
    private var bytes: [UInt8] = []
    private let lengths: (name: Int, channel: Int, payload: Int)

    init(name: UnsafeRawBufferPointer, channel: UnsafeRawBufferPointer, payload: UnsafeRawBufferPointer) {
        lengths = (name.count, channel.count, payload.count)
        bytes.reserveCapacity(name.count + min(channel.count, Self.limit) + min(payload.count, Self.limit))
        bytes.append(contentsOf: name)
        bytes.append(contentsOf: UnsafeRawBufferPointer(rebasing: channel.prefix(Self.limit)))
        bytes.append(contentsOf: UnsafeRawBufferPointer(rebasing: payload.prefix(Self.limit)))
    }

    var arguments: [[UInt8]] {
        var rest = bytes[...]
        return [lengths.name, lengths.channel, lengths.payload].map { length in
            defer { rest = rest.dropFirst(min(length, Self.limit)) }
            return RESPConnection.shortened(rest, length: length)
        }
    }
}
