import Primitives
import Testing

@testable import ClientProtocol
@testable import JSON

@Suite("Plain JSON protocol of /ws, and the server API")
struct PlainProtocolTests {
    private func decode(_ text: String) throws -> PlainMessage { try PlainMessage.decode(ascii(text)).message }

    @Test("content and user are broadcast as type, content and user")
    func broadcast() throws {
        guard case .message(let content, let user, nil, []) = try decode(#"{"content":"hi \u0041","user":{"id": 7}}"#)
        else {
            Issue.record("not a message")
            return
        }
        #expect(
            encoded { PlainEncoder.appendMessage(content: content, user: user, to: &$0) }
                == #"{"type":"message","content":"hi \u0041","user":{"id": 7}}"#
        )
    }

    @Test("a message with a room is published to that room")
    func rooms() throws {
        let message = try decode(#"{"type":"message","room":"lobby","user":null,"content":1}"#)
        #expect(message == .message(content: slice("1"), user: slice("null"), room: slice("lobby")))
        #expect(
            encoded {
                PlainEncoder.appendMessage(content: slice("1"), user: slice("null"), room: slice("lobby"), to: &$0)
            }
                == #"{"type":"message","content":1,"user":null,"room":"lobby"}"#
        )
        #expect(try decode(#"{"type":"join","room":"r"}"#) == .join(room: slice("r")))
        #expect(try decode(#"{"room":"r","type":"leave"}"#) == .leave(room: slice("r")))
        #expect(
            try decode(#"{"content":1,"user":2,"room":null}"#)
                == .message(content: slice("1"), user: slice("2"), room: nil)
        )
        #expect(try decode(#"{"type":"ping"}"#) == .ping)
        #expect(try decode(#"{"type":"pong"}"#) == .pong)
    }

    @Test("the application's own members are passed on, before the user and the room")
    func extras() throws {
        let text = #"{"reply_to":7,"id":1,"room":"r","user":"a","User":"b","content":1,"a\"\u0062":{"c": [null]}}"#
        guard case .message(let content, let user, let room, let extras) = try decode(text) else {
            Issue.record("not a message")
            return
        }
        let sent = encoded {
            PlainEncoder.appendMessage(content: content, user: user, room: room, extras: extras, to: &$0)
        }
        let own = #""reply_to":7,"User":"b","a\"b":{"c": [null]}"#
        #expect(sent == #"{"type":"message","content":1,\#(own),"user":"a","room":"r"}"#)
        #expect(PlainAttribution.correct(slice(sent), user: slice("a"), room: slice("r")) == slice(sent))
        #expect(try decode(#"{"type":"ping","unread":\#(nested(65))}"#) == .ping)
    }

    @Test("the error for an invalid message names the member, and invalid JSON throws")
    func refusals() throws {
        let reasons = [
            "{}": "content is missing", #"{"user":1}"#: "content is missing", #"{"content":1}"#: "user is missing",
            "[]": "send a JSON object", "1": "send a JSON object", "null": "send a JSON object",
            #"{"type":"join"}"#: "room is missing", #"{"type":"leave"}"#: "room is missing",
            #"{"type":"leave","room":""}"#: "room must", #"{"type":"join","room":"a\nb"}"#: "room must",
            #"{"type":"join","room":7}"#: "room must", #"{"type":1,"content":1,"user":1}"#: "type must",
            #"{"content":1,"user":2,"id":{}}"#: "id must", #"{"content":1,"user":2,"id":-1}"#: "id must",
            #"{"content":\#(nested(65)),"user":2}"#: "content must not be nested",
            #"{"content":1,"user":2,"meta":\#(nested(65))}"#: #""meta" must not be nested"#,
        ]
        func error(_ text: String) throws -> String {
            if case .invalid(let error) = try decode(text) { "\(error.code) \(error.message)" } else { "accepted" }
        }
        for (text, reason) in reasons { #expect(try error(text).hasPrefix("107 bad request: \(reason)"), "\(text)") }
        #expect(try error(#"{"type":"dance"}"#).hasPrefix("104 method not found: type must be message, join"))
        for text in [
            "", "{", "{}{}", #"{"content":1,"user":2} x"#, #"{"content":1,"content":2,"user":3}"#, "{\"room\":n}",
        ] {
            #expect(throws: JSONError.self, "\(text)") { try decode(text) }
        }
    }

    @Test("an id is echoed in acknowledgements and errors")
    func ids() throws {
        let (_, id) = try PlainMessage.decode(ascii(#"{"type":"join","room":"r","id":"x\"1"}"#))
        #expect(string(id) == #""x\"1""#)
        #expect(encoded { PlainEncoder.appendAcknowledge(id: id, to: &$0) } == #"{"type":"ack","id":"x\"1"}"#)
        #expect(
            encoded { PlainEncoder.appendAcknowledge(id: slice("5"), epoch: 10, offset: 3, to: &$0) }
                == #"{"type":"ack","id":5,"offset":3,"epoch":"a"}"#
        )
        #expect(
            encoded { PlainEncoder.appendError(.badRequest, id: slice("5"), to: &$0) }
                == #"{"type":"error","id":5,"code":107,"message":"bad request"}"#
        )
        #expect(
            encoded { PlainEncoder.appendError(.badRequest, to: &$0) }
                == #"{"type":"error","code":107,"message":"bad request"}"#
        )
        #expect(try PlainMessage.decode(ascii(#"{"type":"ping"}"#)).id.isEmpty)
    }

    @Test("other publishers' payloads are delivered as they are, or as content")
    func delivery() {
        func deliver(_ bytes: [UInt8]) -> String {
            encoded { PlainEncoder.appendDelivery(bytes[...], .classify(bytes[...]), to: &$0) }
        }
        #expect(deliver(ascii(#"{"type":"alert","n":1}"#)) == #"{"type":"alert","n":1}"#)
        #expect(deliver(ascii("hello")) == #"{"type":"message","content":"hello"}"#)
        #expect(deliver([0xFF]) == #"{"type":"message","b64content":"/w=="}"#)
        #expect(encoded { PlainEncoder.appendJoined(room: slice("r"), to: &$0) } == #"{"type":"joined","room":"r"}"#)
        #expect(encoded { PlainEncoder.appendLeft(room: slice("r"), to: &$0) } == #"{"type":"left","room":"r"}"#)
        #expect(encoded { PlainEncoder.appendPong(to: &$0) } == #"{"type":"pong"}"#)
    }

    @Test("server API bodies")
    func serverAPI() throws {
        let publish = try ServerAPI.decodePublish(
            slice(#"{"channel":"a","data":{"x":1},"idempotency_key":"k","ttl_ms":5}"#)
        )
        #expect(string(publish.channel) == "a" && string(publish.data) == #"{"x":1}"#)
        #expect(string(publish.idempotencyKey) == "k" && publish.timeToLive == 5)
        let skipping = try ServerAPI.decodePublish(slice(#"{"channel":"a","data":1,"skip_history":true}"#))
        #expect(skipping.extras.skipsHistory && skipping.unsupported.isEmpty)
        let published = ServerResult.publish(epoch: 1, offset: 2, isDuplicate: false)
        #expect(encoded { ServerAPI.append(published, to: &$0) } == #"{"result":{"offset":2,"epoch":"1"}}"#)
        let unstored = ServerResult.publish(epoch: nil, offset: 0, isDuplicate: false)
        #expect(encoded { ServerAPI.append(unstored, to: &$0) } == #"{"result":{}}"#)
        #expect(
            encoded { ServerAPI.appendError(.unknownChannel, to: &$0) }
                == #"{"error":{"code":102,"message":"unknown channel"}}"#
        )
        #expect(
            encoded { ServerAPI.append(.broadcast([.success(published), .failure(.internalError)]), to: &$0) }
                == #"{"result":{"responses":[{"result":{"offset":2,"epoch":"1"}},{"error":{"code":100,"#
                + #""message":"internal server error","temporary":true}}]}}"#
        )
    }
}
