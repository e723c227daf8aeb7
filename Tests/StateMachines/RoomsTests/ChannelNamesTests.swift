import Primitives
import Rooms
import Testing

@Suite("Channel names") struct ChannelNamesTests {
    private let names = ChannelNames(prefix: "chat", broadcastRoom: "all")

    private func room(_ channel: String) -> String { names.room(of: Array(channel.utf8)).description }

    @Test("Without a prefix, a channel and its room have the same name")
    func same() {
        let names = ChannelNames(broadcastRoom: "all")
        for name in ["news", "all", ":x", "\u{1}shard:x", "\u{2}x"] {
            #expect(names.room(of: Array(name.utf8)) == RoomName(name))
            #expect(names.channel(of: RoomName(name)) == Array(name.utf8)[...])
            #expect(names.properName(of: Array(name.utf8)) == nil)
        }
    }

    @Test("The bare prefix maps to the broadcast room, and prefix:room to any other room")
    func prefixed() {
        #expect(room("chat") == "all")
        #expect(room("chat:lobby") == "lobby")
        #expect(room("chat:a:b") == "a:b")
        #expect(ChannelNames(prefix: "chat").room(of: Array("chat".utf8)) == RoomName("\u{2}chat"))
    }

    @Test("Other channels are rooms that only Redis clients reach, whatever their names look like")
    func outside() {
        let lookalikes = ["\u{2}lobby", "chat:\u{1}shard:x", "chat:\u{2}lobby"]
        for channel in ["lobby", "chats", "chat:", "celery.pidbox"] + lookalikes {
            #expect(room(channel) == "\u{2}" + channel)
        }
        #expect(room("\u{1}shard:x") == "\u{1}shard:x")
    }

    @Test("The broadcast room has one channel; prefix:name maps to a different room")
    func second() {
        #expect(room("chat:all") == "\u{2}chat:all")
        #expect(names.shownName(of: Array("chat".utf8)) == Array("all".utf8)[...])
        #expect(names.shownName(of: Array("chat:all".utf8)) == Array("chat:all".utf8)[...])
        #expect(names.properName(of: Array("chat:all".utf8)) == Array("chat".utf8))
        for channel in ["chat", "chat:lobby", "all", "lobby"] {
            #expect(names.properName(of: Array(channel.utf8)) == nil, "\(channel)")
        }
    }

    @Test("Random channel names survive a round trip, and distinct channels map to distinct rooms")
    func roundTrip() {
        var random = SplitMix64(state: 7)
        let pieces = ["chat", ":", "a", "all", "\u{1}", "\u{2}", "shard:", "é"]
        var channels: [RoomName: [UInt8]] = [:]
        for _ in 0..<5000 {
            let length = Int(random.next() % 5) + 1
            let text = (0..<length).map { _ in pieces[Int(random.next() % UInt64(pieces.count))] }.joined()
            let channel = Array(text.utf8)
            let room = names.room(of: channel)
            #expect(names.channel(of: room) == channel[...], "\(text)")
            #expect(channels[room] == nil || channels[room] == channel, "\(text)")
            channels[room] = channel
        }
        #expect(channels.count > 1000)
    }
}
