import Primitives
import TestKit
import Testing

@testable import ClientProtocol
@testable import JSON

@Suite("Client commands (Centrifugo protocol v2)")
struct ClientFrameDecoderTests {
    @Test("connect with every field")
    func connect() throws {
        let command = try decodeOne(
            #"{"connect":{"token":"t.o.k","data":{"a": 1},"name":"js","version":"5.0","#
                + #""subs":{"r1":{"recover":true,"epoch":"ff","offset":7},"r2":{}},"headers":{"X-A":"b"}},"id":1}"#
        )
        #expect(command.id == 1)
        guard case .connect(let connect) = command.method else {
            Issue.record("\(command)")
            return
        }
        #expect(string(connect.token) == "t.o.k")
        #expect(string(connect.data) == #"{"a": 1}"#)
        #expect(string(connect.name) == "js" && string(connect.version) == "5.0")
        #expect(connect.subscriptions.map { string($0.channel) } == ["r1", "r2"])
        #expect(connect.subscriptions[0].recover)
        #expect(connect.subscriptions[0].position == StreamPosition(offset: 7, epoch: .epoch(255)))
        #expect(connect.headers == [.init(name: slice("X-A"), value: slice("b"))])
        #expect(try decodeOne(#"{"id":1,"connect":{}}"#).method == .connect(ConnectRequest()))
    }

    @Test("subscribe, and our acknowledgement extension")
    func subscribe() throws {
        let command = try decodeOne(
            #"{"id":2,"subscribe":{"channel":"gov:a","token":"x","recover":true,"epoch":"zz","offset":5,"#
                + #""positioned":true,"recoverable":true,"join_leave":true,"data":[1],"ack":{"cursor":"c1","#
                + #""window":50}}}"#
        )
        var expected = SubscribeRequest()
        expected.channel = slice("gov:a")
        expected.token = slice("x")
        expected.recover = true
        expected.position = StreamPosition(offset: 5, epoch: .foreign)
        expected.data = slice("[1]")
        expected.wantsJoinLeave = true
        expected.acknowledgement = AcknowledgementRequest(cursor: slice("c1"), window: 50)
        #expect(command == ClientCommand(id: 2, method: .subscribe(expected)))
        guard
            case .subscribe(let plain) = try decodeOne(#"{"id":2,"subscribe":{"channel":"a","ack":null,"epoch":""}}"#)
                .method
        else { throw JSONError(.unexpectedEnd, at: 0) }
        #expect(plain.acknowledgement == nil && plain.position.epoch == .none)
    }

    @Test("unsupported members that change the meaning are reported, but not empty or optional ones")
    func unsupported() throws {
        func names(_ members: String) throws -> [String] {
            guard
                case .subscribe(let request) = try decodeOne("{\"id\":1,\"subscribe\":{\"channel\":\"a\",\(members)}}")
                    .method
            else { return ["?"] }
            return request.unsupported.map(\.description)
        }
        #expect(try names(#""tf":{"op":"eq"},"type":4"#) == ["type"])
        #expect(try names(#""tf":null,"type":0,"tf2":1"#) == [])
        #expect(try names(#""delta":"fossil","join_leave":true,"flag":1"#) == [])
        func rejects(_ flag: Int) throws -> Bool {
            let command = try decodeOne("{\"id\":1,\"subscribe\":{\"channel\":\"a\",\"flag\":\(flag)}}")
            if case .subscribe(let request) = command.method { return request.rejectsUnrecovered }
            return false
        }
        #expect(try rejects(2) && rejects(3) && rejects(66) && !rejects(0) && !rejects(1) && !rejects(64))
        let publish = try decodeOne(#"{"id":1,"publish":{"channel":"a","data":1,"delta":true}}"#).publish
        #expect(publish.unsupported.map(\.description) == ["delta"])
    }

    @Test("publish with our extensions; data stays as it was written")
    func publish() throws {
        let data = #"{ "k" : [1e5, "\u0041\/", null] }"#
        let command = try decodeOne(
            "{\"id\":3,\"publish\":{\"channel\":\"r\\u006fom\",\"data\":\(data),\"idempotency_key\":\"k1\","
                + "\"producer\":{\"id\":\"p\",\"epoch\":2,\"seq\":9},\"ttl_ms\":1500,\"tags\":{\"a\": \"b\"}}}"
        )
        var expected = PublishRequest()
        expected.channel = slice("room")
        expected.data = slice(data)
        expected.idempotencyKey = slice("k1")
        expected.producer = ProducerField(id: slice("p"), epoch: 2, sequence: 9)
        expected.timeToLive = 1500
        expected.tags = slice(#"{"a": "b"}"#)
        #expect(command == ClientCommand(id: 3, method: .publish, publish: expected))

        let binary = try decodeOne(#"{"id":3,"publish":{"channel":"r","b64data":"AP8="}}"#).publish
        #expect(binary.isBinary && Array(binary.data) == [0x00, 0xFF])
    }

    @Test("a copy of a publish keeps its members when the original changes, and a refused one leaves none behind")
    func publishCopies() throws {
        var request = try decodeOne(#"{"id":1,"publish":{"channel":"a","data":1,"ttl_ms":5}}"#).publish
        let copy = request
        request.timeToLive = 0
        #expect(copy.timeToLive == 5 && request == PublishRequest(channel: slice("a"), json: slice("1")))
        let refused = try decodeOne(#"{"id":1,"publish":{"channel":"a","ttl_ms":5}}"#)
        #expect(refused == ClientCommand(id: 1, method: .invalid(.badRequest)))
    }

    @Test("the other methods")
    func others() throws {
        #expect(try decodeOne("{}") == ClientCommand(id: 0, method: .pong))
        #expect(try decodeOne(#"{"id":1,"unsubscribe":{"channel":"a"}}"#).method == .unsubscribe(channel: slice("a")))
        #expect(try decodeOne(#"{"id":1,"presence":{"channel":"a"}}"#).method == .presence(channel: slice("a")))
        #expect(
            try decodeOne(#"{"id":1,"presence_stats":{"channel":"a"}}"#).method == .presenceStats(channel: slice("a"))
        )
        #expect(
            try decodeOne(#"{"id":1,"rpc":{"method":"m","data":{}}}"#).method
                == .rpc(method: slice("m"), data: slice("{}"))
        )
        #expect(try decodeOne(#"{"send":{"data":"x"}}"#) == ClientCommand(id: 0, method: .send(data: slice("\"x\""))))
        #expect(try decodeOne(#"{"id":1,"refresh":{"token":"t"}}"#).method == .refresh(token: slice("t")))
        #expect(
            try decodeOne(#"{"id":1,"sub_refresh":{"channel":"a","token":"t"}}"#).method
                == .subRefresh(channel: slice("a"), token: slice("t"))
        )
        #expect(try decodeOne(#"{"id":1,"ping":{}}"#).method == .ping)
        #expect(
            try decodeOne(#"{"id":4294967295,"ack":{"channel":"a","offset":12,"epoch":"1f"}}"#)
                == ClientCommand(
                    id: .max,
                    method: .acknowledge(channel: slice("a"), position: StreamPosition(offset: 12, epoch: .epoch(31)))
                )
        )
        var history = HistoryRequest()
        history.channel = slice("a")
        #expect(try decodeOne(#"{"id":1,"history":{"channel":"a"}}"#).method == .history(history))
        history.limit = nil
        history.reverse = true
        history.since = StreamPosition(offset: 3, epoch: .epoch(1))
        #expect(
            try decodeOne(
                #"{"id":1,"history":{"channel":"a","limit":-1,"reverse":true,"since":{"offset":3,"epoch":"1"}}}"#
            ).method
                == .history(history)
        )
    }

    @Test("a frame carries commands separated by line feeds")
    func batches() throws {
        let commands = try decode("{\"id\":1,\"ping\":{}}\n{}\n\n{\"id\":2,\"ping\":{}}\n")
        #expect(commands.map(\.id) == [1, 0, 2])
        #expect(try decode("{\n\"id\":1,\r\n\"ping\":{}\n}").count == 1)
        #expect(throws: ClientFrameError.empty) { try decode("") }
        #expect(throws: ClientFrameError.empty) { try decode(" \n ") }
        #expect(try decode("{}{} {}").count == 3)
        for text in ["x", "[]", "1", "null", "\"x\""] { #expect(throws: ClientFrameError.self) { try decode(text) } }
        #expect(try decode(String(repeating: "{}\n", count: 5000)).count == 5000, "the frame's size is the bound")
    }

    @Test(
        "a command with invalid JSON or without an id fails alone",
        arguments: [
            "{", "{\"id\":1,}", "{\"id\":1,\"publish\":{\"channel\":\"a\",\"data\":{]}}",
            "{\"id\":1,\"rpc\":{\"data\":\"\u{1}\"}}",
            "{\"publish\":{\"channel\":\"a\",\"data\":1}}", "{\"id\":0,\"ping\":{}}", "{\"foo\":1}",
            "{\"id\":null,\"ping\":{}}",
            "{\"id\":-1,\"ping\":{}}", "{\"id\":4294967296,\"ping\":{}}", "{\"id\":\"1\",\"ping\":{}}",
            "{\"id\":1,\"id\":2,\"ping\":{}}", "{\"id\":1,\"ping\":{},\"ping\":{}}", "{\"id\":1,\"i\\u0064\":2}",
            "{\"id\":1,\"publish\":{\"channel\":\"a\",\"data\":1,\"channel\":\"b\"}}",
            "{\"id\":1,\"connect\":{\"subs\":{\"a\":{},\"a\":{}}}}",
        ]
    )
    func broken(text: String) throws {
        let commands = try decode(text + "\n" + #"{"id":7,"ping":{}}"#)
        #expect(commands.map(\.errorCode) == [107, nil] && commands.last?.id == 7)
    }

    @Test("unknown methods (104) and malformed commands (107) get an error reply")
    func badRequests() throws {
        #expect(try decodeOne(#"{"id":1}"#).method == .invalid(.methodNotFound))
        #expect(try decodeOne(#"{"id":1,"dance":{}}"#).method == .invalid(.methodNotFound))
        #expect(try decodeOne(#"{"id":1,"ping":null}"#).method == .invalid(.methodNotFound))
        #expect(try decodeOne(#"{"send":1}"#) == ClientCommand(id: 0, method: .invalid(.badRequest)))
        let longName = String(repeating: "n", count: 256)
        for body in [
            #""publish":{}"#, #""publish":{"channel":"a"}"#, #""publish":{"data":1}"#, #""publish":[]"#,
            #""publish":1"#,
            #""publish":{"channel":1,"data":1}"#, #""publish":{"channel":"","data":1}"#,
            #""publish":{"channel":"a","data":1,"b64data":"AA=="}"#, #""publish":{"channel":"a","b64data":"A"}"#,
            #""publish":{"channel":"a","data":1,"ttl_ms":-1}"#, #""publish":{"channel":"a","data":1,"ttl_ms":1.5}"#,
            #""publish":{"channel":"a","data":1,"tags":{"a":1}}"#, #""publish":{"channel":"a","data":1,"tags":[1]}"#,
            #""publish":{"channel":"a","data":1,"producer":{}}"#,
            #""publish":{"channel":"a","data":1,"producer":{"id":"p","epoch":1}}"#,
            #""publish":{"channel":"a","data":1,"producer":{"id":"","epoch":1,"seq":1}}"#,
            #""publish":{"channel":"a\nb","data":1}"#, #""publish":{"channel":"a\u0000","data":1}"#,
            #""publish":{"channel":"\u007f","data":1}"#, "\"publish\":{\"channel\":\"\(longName)\",\"data\":1}",
            "\"publish\":{\"channel\":\"a\",\"data\":1,\"idempotency_key\":\"\(longName)\"}",
            #""subscribe":{}"#, #""subscribe":{"channel":"a","recover":1}"#,
            #""subscribe":{"channel":"a","offset":"1"}"#,
            #""subscribe":{"channel":"a","ack":true}"#, #""subscribe":{"channel":"a","ack":{"window":-1}}"#,
            #""subscribe":{"channel":"a","epoch":1}"#,
            #""unsubscribe":{}"#, #""presence":{"channel":null}"#, #""history":{}"#,
            #""history":{"channel":"a","limit":"1"}"#,
            #""history":{"channel":"a","since":1}"#, #""connect":{"token":1}"#, #""connect":{"subs":[1]}"#,
            #""connect":{"headers":{"a":1}}"#, #""ack":{"channel":"a"}"#,
            #""ack":{"channel":"a","epoch":"1"}"#, #""subscribe":{"channel":"a","ack":{"cursor":"\#(longName)"}}"#,
            #""ack":{"channel":"a","offset":1}"#, #""ack":{"offset":1,"epoch":"1"}"#, #""sub_refresh":{"token":"t"}"#,
            #""rpc":{"method":1}"#, #""ping":{},"refresh":{"token":"t"}"#, #""ping":[1]"#,
        ] {
            let command = try decodeOne("{\"id\":9,\(body)}")
            #expect(command == ClientCommand(id: 9, method: .invalid(.badRequest)), "\(body)")
        }
        // A bad command does not affect the next one.
        for bad in ["{}", #"{"channel":"a","data":\#(nested(65))}"#] {
            let both = try decode("{\"id\":1,\"publish\":\(bad)}\n{\"id\":2,\"ping\":{}}")
            #expect(both.map(\.method) == [.invalid(.badRequest), .ping])
        }
        // The nesting of the envelope does not count.
        let deep = try decodeOne(#"{"id":1,"publish":{"channel":"a","data":\#(nested(64))}}"#)
        guard case .publish = deep.method else { return #expect(Bool(false), "\(deep)") }
        let history = #"{"id":1,"history":{"publications":[{"offset":1,"data":\#(nested(64))}]}}"#
        #expect(try ServerMessage.decode(ascii(history)).count == 1, "subscribers can read it")
    }

    @Test("members are bounded")
    func bounds() throws {
        let many = (0..<600).map { "\"m\($0)\":0" }.joined(separator: ",")
        #expect(try decodeOne("{\"id\":1,\(many)}").errorCode == 107)
        #expect(try decodeOne("{\"id\":1,\"rpc\":{\"data\":\(nested(65))}}").method == .invalid(.badRequest))
    }

    @Test("a frame truncated anywhere is refused, and mutated frames never trap")
    func fuzz() {
        let seed =
            #"{"id":1,"connect":{"token":"t","subs":{"a":{"recover":true,"epoch":"ff","offset":1}},"#
            + #""headers":{"a":"b"}}}"#
            + "\n" + #"{"id":2,"subscribe":{"channel":"c\u00e9","ack":{"cursor":"x","window":3},"delta":""}}"#
            + "\n"
            + #"{"id":3,"publish":{"channel":"a","data":{"x":[1]},"tags":{"a":"b"},"producer":{"id":"p","#
            + #""epoch":1,"seq":2}}}"#
        let bytes = ascii(seed)
        let lineEnds = bytes.indices.filter { bytes[$0] == 0x0A }
        for cut in 1..<bytes.count {
            let isWhole = lineEnds.contains(cut) || lineEnds.contains(cut - 1)
            let refused = (try? decode(string(bytes[..<cut])))?.last?.errorCode == 107
            #expect(refused != isWhole, "cut at \(cut)")
        }
        let interesting = ascii("{}[]\",:\\u0-e.\n abcid") + [0, 0x7F, 0x80, 0xFF]
        var random = Xoshiro256(seed: 23)
        var decoded = 0
        for _ in 0..<Effort.of(5000, thorough: 20_000) {
            var mutant = bytes
            for _ in 0...random.below(3) {
                let index = Int(random.below(UInt64(mutant.count)))
                switch random.below(3) {
                case 0: mutant[index] = interesting[Int(random.below(UInt64(interesting.count)))]
                case 1: mutant.remove(at: index)
                default: mutant.insert(interesting[Int(random.below(UInt64(interesting.count)))], at: index)
                }
            }
            var decoder = ClientFrameDecoder(mutant[...])
            while let command = try? decoder.next() {
                decoded += 1
                if case .publish = command.method {
                    let publish = command.publish
                    #expect(FieldReader.isChannel(publish.channel, limit: 255))
                    if !publish.isBinary { #expect(throws: Never.self) { try validate(Array(publish.data)) } }
                }
            }
        }
        #expect(decoded > 1000)
    }

    @Test("each text of a command is accepted up to its limit, and an object may have 512 members")
    func lengths() throws {
        let limits: [String: Int] = [
            #""connect":{"name":"%"}"#: 255, #""connect":{"version":"%"}"#: 255, #""rpc":{"method":"%"}"#: 255,
            #""subscribe":{"channel":"%"}"#: 255, #""subscribe":{"channel":"a","ack":{"cursor":"%"}}"#: 255,
            #""publish":{"channel":"a","data":1,"type":1,"key":"%"}"#: 255,
            #""publish":{"channel":"a","data":1,"idempotency_key":"%"}"#: 255,
            #""publish":{"channel":"a","data":1,"producer":{"id":"%","epoch":1,"seq":1}}"#: 255,
            #""nack":{"channel":"a","offset":1,"epoch":"1","reason":"%"}"#: 1024,
        ]
        func isAccepted(_ members: String) throws -> Bool { try decodeOne(#"{"id":1,\#(members)}"#).errorCode == nil }
        for (members, limit) in limits {
            for count in [limit, limit + 1] {
                let found = try isAccepted(members.replacing("%", with: String(repeating: "a", count: count)))
                #expect(found == (count == limit), "\(members): \(count)")
            }
        }
        for count in [512, 513] {
            let members: [String] = (0..<count).map { #""\#($0)":0"# }
            let found = try isAccepted(#""ping":{\#(members.joined(separator: ","))}"#)
            #expect(found == (count == 512))
        }
    }

    @Test("ids on /ws, binary bodies, emulation and built-in calls have their limits, too")
    func otherLengths() throws {
        let (limits, cbor) = (ClientProtocolLimits(), try #require(BinaryType("application/cbor")))
        func check(_ template: String, _ limit: Int, _ read: (ArraySlice<UInt8>) throws -> Bool) {
            for count in [limit, limit + 1] {
                let text: String = template.replacing("%", with: String(repeating: "a", count: count))
                let isAccepted = (try? read(slice(text))) ?? false
                #expect(isAccepted == (count == limit), "\(template): \(count)")
            }
        }
        check(#"{"type":"ping","id":"%"}"#, 253) { try PlainMessage.decode($0).message == .ping }
        check("application/cbor;%", 238) { BinaryType(string($0)) != nil }
        check("%", 255) { try cbor.publish([1], to: [97], idempotencyKey: $0, limits: limits).isBinary }
        check("%", 255) { try cbor.publish([1], to: $0, idempotencyKey: [], limits: limits).isBinary }
        check(#"{"node":"%","session":"s","data":"{}"}"#, 255) { try !EmulationRequest($0, format: .json).data.isEmpty }
        check(#"{"channel":"a","offset":1,"epoch":"1","reason":"%"}"#, 1024) {
            try BuiltInCall(slice("vencejo.nack"), $0, limits: limits) != nil
        }
        #expect(throws: BodyRefusal.self) { try cbor.publish([], to: [97], idempotencyKey: [], limits: limits) }
        for body in [#"{"channel":"a","offset":1}"#, #"{"channel":"a","epoch":"1"}"#] {
            #expect(throws: BodyRefusal.self) { try BuiltInCall(slice("vencejo.ack"), slice(body), limits: limits) }
        }
    }
}
