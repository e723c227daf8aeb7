import Primitives
import Testing

@testable import ClientProtocol

@Suite struct ServerCallTests {
    private static func list(_ element: String, _ count: Int) -> String {
        "[" + Array(repeating: element, count: count).joined(separator: ",") + "]"
    }

    private func problem(_ method: ServerMethod, _ body: String) -> String {
        do throws(BodyRefusal) {
            for case .invalid(let error) in try ServerAPI.decode(method, slice(body)).steps { return error.message }
            return ""
        } catch {
            return error.message
        }
    }

    @Test("a broadcast is a publish for each room, and a batch is its commands")
    func steps() throws {
        let broadcast = #"{"channels":["a","b"],"data":1,"idempotency_key":"k"}"#
        let history = #"{"channel":"a","limit":-1,"since":{"offset":3,"epoch":"f"},"reverse":true}"#
        let batch = #"{"commands":[{"broadcast":\#(broadcast)}, {"history": \#(history)}],"parallel":true}"#
        let publishes = try ["a", "b"].map {
            try ServerAPI.decodePublish(slice(#"{"channel":"\#($0)","data":1,"idempotency_key":"k"}"#))
        }
        let since = StreamPosition(offset: 3, epoch: .epoch(15))
        let read = ServerCall.history(HistoryRequest(channel: slice("a"), limit: nil, since: since, reverse: true))
        let call = try ServerAPI.decode(.batch, slice(batch))
        #expect(call == .batch([.broadcast(publishes), read], isParallel: true))
        #expect(call.steps == [.publish(publishes[0]), .publish(publishes[1]), read])
    }

    @Test(
        "a publish that is refused in the middle of a batch leaves the commands around it intact",
        arguments: [
            (#"{"publish":{"channel":1,"data":1}}"#, "commands[1].publish: channel must be"),
            (#"{"publish":{"channel":"a","data":1,"data":2}}"#, "commands[1].publish: line 1, column 25: this field"),
            (#"{"publish":{"channel":"a","data":1},"history":{}}"#, "commands[1]: a command must have exactly one"),
            (#"{"publish":[1]}"#, "commands[1].publish: the body must be a JSON object"),
            ("7", "commands[1]: the body must be a JSON object"),
        ]
    )
    func refusalInBatch(_ command: String, _ start: String) throws {
        let publish = #"{"channel":"a","data":{"b":[1]}}"#
        let batch = #"{"commands":[{"Publish":\#(publish)},\#(command),{"publish":\#(publish),"id":3}]}"#
        let steps = try ServerAPI.decode(.batch, slice(batch)).steps
        let valid = try ServerAPI.decode(.publish, slice(publish))
        #expect(steps.count == 3 && steps.first == valid && steps.last == valid)
        #expect(problem(.batch, batch).hasPrefix(start), "\(problem(.batch, batch))")
    }

    @Test("invalid JSON in a publish refuses its whole batch")
    func brokenBatch() {
        let batch = #"{"commands":[{"publish":{"channel":"a","data":x}}]}"#
        #expect(problem(.batch, batch).hasPrefix("line 1, column 47: unexpected"))
    }

    @Test(
        "an invalid body is refused with the location of the error",
        arguments: [
            (ServerMethod.broadcast, #"{"data":1}"#, "channels is missing"),
            (.broadcast, #"{"channels":[],"data":1}"#, "channels is missing, or empty"),
            (.broadcast, #"{"channels":["a"]}"#, "data is missing"),
            (.broadcast, #"{"channels":[1],"data":1}"#, "channels must be a list of at most 1000 names of rooms"),
            (.broadcast, #"{"channels":"a","data":1}"#, "channels must be a list"),
            (.broadcast, #"{"channel":"a","data":1}"#, #"unknown field "channel": did you mean channels?"#),
            (.publish, #"{"channels":["a"],"data":1}"#, #"unknown field "channels": did you mean channel?"#),
            (.history, #"{"channel":"a","since":3}"#, "since must be an object"),
            (.batch, "{}", "commands is missing"),
            (.batch, #"{"commands":[{}]}"#, "commands[0]: a command must have exactly one method"),
            (.batch, #"{"commands":[{"publish":{},"history":{}}]}"#, "commands[0]: a command must have exactly one"),
            (.batch, #"{"commands":[{"batch":{}}]}"#, #"commands[0]: unknown field "batch": there are publish, "#),
            (.batch, #"{"commands":[{"history":{"channel":"a"}},{"publish":{}}]}"#, "commands[1].publish: channel is"),
            (.presenceStats, "{}", "channel is missing"),
            (.subscribe, #"{"user":"a","channel":"a","override":{"presence":true}}"#, "override is not supported"),
            (.refresh, #"{"user":"a","expire_at":1800000000000}"#, "expire_at must be a number of seconds"),
            (.refresh, #"{"expired":true}"#, "whose connections?"), (.report, "{}", "whose connections?"),
            (.disconnect, #"{"user":"a","disconnect":{"code":5000}}"#, "disconnect must be"),
            (.disconnect, #"{"user":"a","disconnect":{"code":2999}}"#, "disconnect must be"),
            (.connections, #"{"limit":10001}"#, "limit must be a whole number up to 10000"),
            (.connections, #"{"cursor":"a","sort":"lag"}"#, "a cursor lists connections by id"),
            (.disconnect, #"{"user":"a","disconnect":{"kode":4000}}"#, "disconnect must be"),
            (.publish, #"{"publish_at_ms":7258118400001}"#, "publish_at_ms must be before"),
            (.publish, #"{"publish_at_ms":true}"#, "publish_at_ms must be a whole"),
            (.publish, #"{"publish_at_ms":1800000000000,"publish_at":"2028-02-29T07:30Z"}"#, "publish_at and"),
            (.publish, #"{"delay_ms":316224000001}"#, "delay_ms must be"),
            (.publish, #"{"channel":"a","data":1,"delay_ms":1,"producer":{"id":"p","epoch":1,"seq":1}}"#, "a sched"),
            (.scheduled, #"{"limit":1001}"#, "limit must be"), (.unschedule, #"{"channel":"a"}"#, "schedule_id is"),
            (.mapPublish, #"{"channel":"a","key":"","data":1}"#, "key must be"),
            (.mapPublish, #"{"channel":"a","key":"k"}"#, "the key's value"),
            (.mapPublish, #"{"key_mode":"if_old"}"#, "key_mode must"),
            (.mapReadState, #"{"cursor":"!"}"#, "cursor must"),
        ]
    )
    func refusals(_ method: ServerMethod, _ body: String, _ start: String) {
        #expect(problem(method, body).hasPrefix(start), "\(problem(method, body))")
    }

    @Test("broadcasts and batches are bounded in rooms and in lists")
    func bounds() {
        func broadcast(_ count: Int) -> String { #"{"channels":\#(Self.list(#""a""#, count)),"data":1}"# }
        func batch(_ command: String, _ count: Int) -> String {
            problem(.batch, #"{"commands":\#(Self.list(command, count))}"#)
        }
        #expect(problem(.broadcast, broadcast(1000)).isEmpty && !problem(.broadcast, broadcast(1001)).isEmpty)
        #expect(batch(#"{"broadcast":\#(broadcast(500))}"#, 2).isEmpty)
        #expect(batch(#"{"broadcast":\#(broadcast(501))}"#, 2).hasPrefix("a batch may name at most 1000 rooms"))
        #expect(batch(#"{"presence_stats":{"channel":"a"}}"#, 1000).isEmpty)
        #expect(batch(#"{"presence_stats":{"channel":"a"}}"#, 1001).hasPrefix("commands must be a list of at most"))
        #expect(batch(#"{"history":{"channel":"a"}}"#, 32).isEmpty)
        #expect(batch(#"{"presence":{"channel":"a"}}"#, 33).hasPrefix("a batch may have at most 32 commands"))
        #expect(batch(#"{"map_read_state":{"channel":"a"}}"#, 33).hasPrefix("a batch may have at most 32 commands"))
        #expect(problem(.subscribe, #"{"info":\#(Self.list("1", 8192))}"#).hasPrefix("info must be"))
    }

    @Test("null clears a member's data, and so does leaving it out")
    func memberData() throws {
        for (member, data) in [(#","data":null"#, ""), ("", ""), (#","data":"null""#, #""null""#)] {
            let body = slice(#"{"channel":"a"\#(member)}"#)
            let call = try ServerAPI.decodeMemberData(body, limits: ClientProtocolLimits())
            #expect(call == (slice("a"), slice(data)))
        }
    }

    @Test("each text and list of a call is accepted up to its limit")
    func lengths() {
        let cases: [(ServerMethod, fields: String, unit: String, limit: Int)] = [
            (.publish, #""channel":"%","data":1"#, "a", 255), (.webhookRetry, #""name":"%""#, "a", 64),
            (.publish, #""channel":"a","data":1,"delay_ms":1,"schedule_id":"%""#, "a", 255),
            (.unschedule, #""channel":"a","schedule_id":"%""#, "a", 255),
            (.mapRemove, #""channel":"a","key":"%""#, "a", 255),
            (.mapReadState, #""channel":"a","key":"%""#, "a", 2048),
            (.mapReadState, #""channel":"a","cursor":"%""#, "AAAA", 512),
            (.disconnect, #""user":"a","disconnect":{"reason":"%"}"#, "a", 123),
            (.disconnect, #""user":"a","whitelist":["a"%]"#, #","a""#, 999),
            (.subscribe, #""user":"a","channel":"a","info":%"#, "7", 16_384),
            (.channels, #""pattern":"%""#, "a", 255), (.channels, #""pattern":"%""#, "{a,b}", 8),
            (.batch, #""commands":[{"info":{}},{"channels":{}}%]"#, #",{"connections":{}}"#, 30),
            (.batch, #""commands":[{"scheduled":{"channel":"a"}}%]"#, #",{"map_read_stream":{"channel":"a"}}"#, 31),
        ]
        for (method, fields, unit, limit) in cases {
            for count in [limit, limit + 1] {
                let text: String = fields.replacing("%", with: String(repeating: unit, count: count))
                #expect(problem(method, "{\(text)}").isEmpty == (count == limit), "\(fields): \(count)")
            }
        }
    }

    @Test("a value at its bound is accepted, and the next one is refused")
    func values() {
        let cases: [(ServerMethod, fields: String, good: String, bad: String)] = [
            (.publish, #""data":1,"publish_at_ms":%"#, "7258118400", "7258118399"),
            (.publish, #""data":1,"publish_at_ms":%"#, "7258118400000", "7258118400001"),
            (.publish, #""data":1,"delay_ms":%"#, "316224000000", "316224000001"),
            (.publish, #""data":1,"delay_ms":1,"publish_at_ms":%"#, "0", "1800000000000"),
            (.publish, #""data":1,"schedule_id":"%""#, "", "s"), (.messageErase, #""offset":%"#, "1", "0"),
            (.scheduled, #""limit":%"#, "1000", "1001"), (.scheduled, #""cursor":"%""#, "1-2", "1-2-3"),
            (.connections, #""limit":%"#, "10000", "10001"), (.connections, #""expression":"%""#, "", "a"),
            (.disconnect, #""disconnect":{"code":%}"#, "3000", "1"), (.connections, #""sort":"%""#, "age", "size"),
            (.disconnect, #""disconnect":{"code":%}"#, "4999", "5000"), (.unsubscribe, #""user":"%""#, "a", ""),
            (.subscribe, #""user":"a","expire_at":%"#, "999999999999", "1000000000000"),
            (.mapRemove, #""key":"k","expected_position":{%}"#, #""offset":0"#, #""epoch":"1""#),
            (.mapRemove, #""key":"k","expected_position":{"offset":0,"%":"1"}"#, "epoch", "era"),
        ]
        for (method, fields, good, bad) in cases {
            for value in [good, bad] {
                let text: String = fields.replacing("%", with: value)
                #expect(problem(method, #"{"channel":"a",\#(text)}"#).isEmpty == (value == good), "\(text)")
            }
        }
    }

    @Test("a page has 100 scheduled messages or 1,000 connections, and a pipeline counts the lists of its batches")
    func pages() throws {
        let scheduled = try ServerAPI.decode(.scheduled, slice(#"{"channel":"a"}"#))
        #expect(scheduled == .scheduled(channel: slice("a"), after: ScheduleCursor(), limit: 100))
        let listing = try SessionCall(.connections, slice("{}"))
        #expect(listing?.action == .list(.age, limit: 1000))
        let (lists, rooms) = (Self.list(#"{"info":{}}"#, 16), Self.list(#""a""#, 1000))
        let cases: [(line: String, limit: Int)] = [
            (#"{"method":"batch","params":{"commands":\#(lists)}}"#, 2),
            (#"{"method":"broadcast","params":{"data":1,"channels":\#(rooms)}}"#, 20),
        ]
        for (line, limit) in cases {
            let full = String(repeating: line + "\n", count: limit)
            _ = try ServerAPI.decodeNamed(slice(full))
            #expect(throws: BodyRefusal.self) { try ServerAPI.decodeNamed(slice(full + #"{"method":"info"}"#)) }
        }
    }
}
