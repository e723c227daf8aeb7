/// The tags and the publisher of a publication. They are ranges of one buffer, so that a copy retains only that.
package struct PublicationHeader: Sendable {
    private let bytes: ArraySlice<UInt8>
    private let tagRange: Range<Int>
    private let sender: Sender?

    /// The parts of a `ClientInfo`.
    package struct Sender: Sendable {
        fileprivate let user, client, connectionInfo, channelInfo: Range<Int>

        package init(user: Range<Int>, client: Range<Int>, connectionInfo: Range<Int>, channelInfo: Range<Int>) {
            (self.user, self.client, self.connectionInfo, self.channelInfo) = (
                user, client, connectionInfo, channelInfo
            )
        }
    }

    /// The ranges are indices of `bytes`.
    @inline(__always) package init(in bytes: ArraySlice<UInt8>, tags: Range<Int>, sender: Sender?) {
        (self.bytes, tagRange, self.sender) = (bytes, tags, sender)
    }

    init(tags: ArraySlice<UInt8>, info: ClientInfo?) {
        guard let info else {
            self.init(in: tags, tags: tags.indices, sender: nil)
            return
        }
        var joined: [UInt8] = []
        func add(_ part: ArraySlice<UInt8>) -> Range<Int> {
            joined += part
            return (joined.count - part.count)..<joined.count
        }
        let tags = add(tags)
        let sender = Sender(
            user: add(info.user),
            client: add(info.client),
            connectionInfo: add(info.connectionInfo),
            channelInfo: add(info.channelInfo)
        )
        self.init(in: joined[...], tags: tags, sender: sender)
    }

    @inline(__always) var hasTags: Bool { !tagRange.isEmpty }
    @inline(__always) var tags: ArraySlice<UInt8> { hasTags ? bytes[tagRange] : [] }

    @inline(__always) var info: ClientInfo? {
        guard let sender else { return nil }
        return ClientInfo(
            user: bytes[sender.user],
            client: bytes[sender.client],
            connectionInfo: bytes[sender.connectionInfo],
            channelInfo: bytes[sender.channelInfo]
        )
    }
}

extension PublicationHeader: Equatable {
    package static func == (a: PublicationHeader, b: PublicationHeader) -> Bool { a.tags == b.tags && a.info == b.info }
}
