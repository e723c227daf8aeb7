import Primitives
import Testing

@testable import ClientProtocol

@Suite struct PresenceTests {
    @Test("presence takes a cursor and a limit, and refuses invalid ones")
    func commands() throws {
        func method(_ members: String) throws -> ClientCommand.Method {
            try decodeOne(#"{"id":1,"presence":{"channel":"a",\#(members)}}"#).method
        }
        #expect(
            try method(#""cursor":"1f","limit":7"#) == .presence(channel: slice("a"), PageRequest(cursor: 31, limit: 7))
        )
        #expect(try method(#""cursor":"","limit":null"#) == .presence(channel: slice("a")))
        for bad in [#""cursor":"next""#, #""cursor":31"#, #""limit":-1"#, #""limit":"7""#] {
            #expect(try method(bad) == .invalid(.badRequest), "\(bad)")
        }
    }

    @Test("the result names the next page, if there is one")
    func results() {
        let info = ClientInfo(user: slice("u"), client: slice("c"))
        #expect(
            encoded { ServerAPI.append(.presence([info], cursor: 31), to: &$0) }
                == #"{"result":{"presence":{"c":{"user":"u","client":"c"}},"cursor":"1f"}}"#
        )
        #expect(encoded { ServerAPI.append(.presence([], cursor: nil), to: &$0) } == #"{"result":{"presence":{}}}"#)
        var out: [UInt8] = []
        let result = ReplyEncoder.encode([], cursor: 31, as: .protobuf)
        ReplyEncoder.appendPresence(id: 1, encoded: result, as: .protobuf, to: &out)
        #expect(out == [9, 8, 1, 0x4A, 5, 0xCA, 0x3E, 2] + ascii("1f"))
    }

    @Test(
        "a body of the server API is refused with the name of the field that is wrong",
        arguments: [
            (ServerMethod.presence, "{}", "channel is missing"),
            (.presence, #"{"channel":1}"#, "channel must be the name of a room"),
            (.presence, #"{"channel":"a","limt":1}"#, #"unknown field "limt": did you mean limit?"#),
            (.presence, #"{"channel":"a","cursor":"?"}"#, "cursor must be the cursor in the previous page's result"),
            (.presenceStats, #"{"channel":"a","limit":1}"#, #"unknown field "limit": there are channel"#),
            (.presenceStats, "[]", #"the body must be a JSON object such as {"channel":"news"}"#),
        ]
    )
    func refusals(_ method: ServerMethod, _ body: String, _ start: String) {
        let refusal = #expect(throws: BodyRefusal.self) { try ServerAPI.decode(method, slice(body)) }
        #expect(refusal?.message.hasPrefix(start) == true, "\(refusal?.message ?? "")")
    }
}
