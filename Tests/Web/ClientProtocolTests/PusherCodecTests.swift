import ClientProtocol
import Testing

@Suite struct PusherCodecTests {
    @Test(
        "an event that Pusher would refuse is refused with the reason",
        arguments: [
            (#"{"name":"pusher_internal:member_added","channel":"a","data":""}"#, "reserved"),
            (#"{"name":"a","channel":"other:room","data":""}"#, "letters"),
            (#"{"name":"a","channels":[],"data":""}"#, "1 to 100"),
            (#"{"name":"a","channel":"a"}"#, "data is missing"),
            (#"{"name":"a","channel":"a","data":"","socket_id":"1."}"#, "socket_id"),
            (#"{"name":"a","channel":"private-encrypted-a","data":"{}"}"#, "ciphertext"),
            (#"{"name":"a","channels":["a","private-encrypted-a"],"data":{"nonce":1,"ciphertext":1}}"#, "own key"),
            (#"{"name":"a","channel":"a","data":"","info":"size"}"#, "info may list"),
            ("[", "JSON object"), (#"{"name":"a","data":NaN}"#, "line 1, column 20"),
        ]
    )
    func refusedEvents(_ body: String, _ reason: String) {
        let error = #expect(throws: PusherError.self) { try PusherTrigger.decode(event: Array(body.utf8)) }
        #expect(error?.message.contains(reason) == true)
    }

    @Test(
        "a batch is refused with its own fault",
        arguments: [
            (#"{"batch":[{"name":"a",}]}"#, "column 23: unexpected"), (#"{"batch":{}}"#, "must be a list"),
            (#"{"batch":[7]}"#, "batch[0]: the event must be"), (#"{"batch":[{"a":1,"a":2}]}"#, "occurs twice"),
        ]
    )
    func refusedBatches(_ body: String, _ reason: String) {
        let error = #expect(throws: PusherError.self) { try PusherTrigger.decode(batch: ascii(body)) }
        #expect(error?.message.contains(reason) == true)
    }

    @Test("invalid JSON from a client is refused with its position")
    func refusedMessages() {
        let json = ascii(#"{"user_id":1,}"#)
        let command = #expect(throws: PusherError.self) { try PusherCommand(decoding: json) }
        let member = #expect(throws: PusherError.self) { try PusherUser(channelData: json) }
        for error in [command, member] { #expect(error?.message.contains("column 14") == true) }
    }

    @Test("the patterns for a list of rooms fit their limit and match each room, whatever its characters")
    func patterns() {
        let names: [[UInt8]] = ["a", "ab", "a,b", "{a,b}", "[!a]", #"a\"#, "ü*", "twelve-bytes"].map(ascii)
        let texts = ChannelPattern.covering(names + [ascii("thirteen-long")], bytes: 12)
        let patterns = texts.compactMap { ChannelPattern($0[...]) }
        let others: [[UInt8]] = ["b", "abcd", "thirteen-long"].map(ascii)
        let matched = (names + others).filter { name in patterns.contains { $0.matches(name[...]) } }
        let longest = texts.map(\.count).max()
        #expect(matched == names && texts.count < names.count && longest == 12)
    }

    @Test(
        "a publication becomes an event of its channel, and cannot pose as one of the protocol's own",
        arguments: [
            ("", "$pusher:1:a", #"{"event":"message","channel":"a","data":"[1]"}"#),
            (#"{"event":"pusher:error"}"#, "a", #"{"event":"message","channel":"a","data":"[1]"}"#),
            (
                #"{"event":"e"}"#, "p:#server-to-user-x:y",
                ##"{"event":"e","channel":"#server-to-user-x:y","data":"[1]"}"##
            ),
            (
                #"{"event":"client-e","pusher_sender":"1.2","pusher_user":"7"}"#, "a",
                #"{"event":"client-e","channel":"a","data":[1],"user_id":"7"}"#
            ),
        ]
    )
    func publications(_ tags: String, _ room: String, _ expected: String) {
        var out: [UInt8] = []
        let publication = OutgoingPublication(data: ArraySlice("[1]".utf8), tags: ArraySlice(tags.utf8))
        PusherMessage.append(publication, room: ArraySlice(room.utf8), to: &out)
        #expect(String(decoding: out, as: UTF8.self) == expected)
    }

    @Test("Pusher's clients reconnect after exactly those closes after which Centrifugo's do")
    func closeCodes() {
        #expect(Disconnect.all.filter { (4100..<4300).contains($0.forPusher.code) != $0.reconnects }.isEmpty)
    }

    @Test("names, users and lists are accepted up to their limits")
    func limits() {
        let event = #"{"name":"a","data":1,"channels":["a"%]}"#
        let cases: [(template: String, unit: String, limit: Int, read: ([UInt8]) throws -> Any)] = [
            ("%", "a", 200, { try PusherChannel($0) }), (#"{"id":"%"}"#, "a", 180, { try PusherUser(userData: $0) }),
            (#"{"id":1,"user_info":%}"#, "7", 16 << 10, { try PusherUser(userData: $0) }),
            (#"{"event":"client-%","channel":"a"}"#, "é", 193, { try PusherCommand(decoding: $0) }),
            (event, #","a""#, 99, { try PusherTrigger.decode(event: $0) }),
            (#"{"batch":[\#(event)]}"#, #","b""#, 0, { try PusherTrigger.decode(batch: $0) }),
        ]
        for (template, unit, limit, read) in cases {
            let texts = [limit, limit + 1].map { template.replacing("%", with: String(repeating: unit, count: $0)) }
            #expect(texts.map { (try? read(ascii($0))) != nil } == [true, false], "\(template)")
        }
    }

    @Test("a user's channel belongs to no other user, and a client's tags exclude nobody")
    func ownership() throws {
        let channel = try PusherChannel(ascii("#server-to-user-70"))
        let owners = ["7", "70", "0", "700"].filter { channel.belongs(to: PusherUser(id: ascii($0))) }
        #expect(owners == ["70"])
        #expect(PusherEvent.attribute(slice(#"{"pusher_except":"1.1"}"#), to: [], client: []).isEmpty)
    }

    @Test("a trusted client's tags may exclude a connection, but name no sender")
    func trustedTags() {
        let tags = PusherEvent.withoutSender(slice(#"{"event":"a","pusher_except":"1.1","pusher_user":"boss"}"#))
        #expect(String(decoding: tags, as: UTF8.self) == #"{"event":"a","pusher_except":"1.1"}"#)
    }

    @Test("a batch may have 1,000 events and a socket_id 64 bytes, but no more")
    func triggerLimits() {
        func decoded(events: Int, idBytes: Int) -> Int? {
            let digits = String(repeating: "2", count: idBytes - 2)
            let event = #"{"name":"a","channel":"a","data":1,"socket_id":"1.\#(digits)"}"#
            let list = [String](repeating: event, count: events).joined(separator: ",")
            return (try? PusherTrigger.decode(batch: ascii(#"{"batch":[\#(list)]}"#)))?.count
        }
        #expect(decoded(events: 1000, idBytes: 64) == 1000)
        #expect(decoded(events: 1001, idBytes: 3) == nil)
        #expect(decoded(events: 1, idBytes: 65) == nil)
    }
}
