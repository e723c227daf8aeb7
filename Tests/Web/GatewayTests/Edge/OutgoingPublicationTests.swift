import ClientProtocol
import Primitives
import Rooms
import Testing

@testable import Sessions

@Suite struct OutgoingPublicationTests {
    private func bytes(_ text: String) -> ArraySlice<UInt8> { ArraySlice(text.utf8) }

    /// The body is in the middle of a buffer, as it is in a log entry.
    private func stored(_ body: [UInt8]) -> Publication {
        Publication(offset: 7, timestamp: 9, body: ([1, 2, 3] + body + [4]).dropFirst(3).dropLast())
    }

    @Test("a stored body gives the same publication as its parts, whichever of them it has", arguments: 0..<64)
    func parts(options: Int) throws {
        func has(_ bit: Int) -> Bool { options >> bit & 1 == 1 }
        let info = ClientInfo(
            user: bytes("ann"),
            client: bytes("c1"),
            connectionInfo: bytes("1"),
            channelInfo: has(0) ? bytes("22") : []
        )
        let sender = MessageBody.Sender(
            user: info.user,
            client: info.client,
            info: info.connectionInfo,
            roomInfo: info.channelInfo
        )
        var body = MessageBody(
            payload: bytes("[1]"),
            timeToLive: has(1) ? 300 : 0,
            tags: has(2) ? bytes(#"{"a":"b"}"#) : [],
            sender: has(3) ? sender : nil,
            key: has(4) ? [107] : nil
        )
        if has(5) { body.origin = MessageOrigin(sources: [.anyRoom], users: [.backend]) }
        let publication = stored(body.encoded())
        #expect(try MessageBody(decoding: publication.body) == body)
        let expected = OutgoingPublication(
            data: body.payload,
            offset: 7,
            time: 9,
            id: .stored(epoch: 0xAB, offset: 7),
            tags: body.tags,
            info: has(3) ? info : nil,
            key: body.key
        )
        var outgoing = OutgoingPublication(publication, epoch: 0xAB)
        #expect(outgoing == expected)
        outgoing.addTags()
        #expect(outgoing.info == expected.info)
    }

    @Test("a body that ends early is delivered whole, as opaque bytes")
    func damaged() {
        let sender = MessageBody.Sender(user: bytes("ann"), client: bytes("c1"), info: [])
        let whole = MessageBody(payload: [], tags: bytes(#"{"a":"b"}"#), sender: sender, key: [107]).encoded()
        for length in 0..<whole.count {
            let outgoing = OutgoingPublication(stored(Array(whole.prefix(length))), isStored: false)
            #expect(outgoing == OutgoingPublication(data: whole.prefix(length), form: .text, time: 9))
        }
    }

    @Test("a shard numbers only its unstored messages")
    func ids() {
        var ids = MessageIDs(node: NodeID(0x1F), shard: 10, start: 0xABC)
        let texts: [String] = [false, true, false].map {
            String(decoding: ids.next(epoch: 0xE0, offset: 12, isStored: $0).text, as: UTF8.self)
        }
        #expect(texts == ["1f.a.abc-1", "e0-12", "1f.a.abc-2"])
    }
}
