import Primitives
import TestKit
import Testing

@testable import ClientProtocol

@Suite("Protobuf (client.proto of the Centrifugo protocol v2)")
struct ProtobufTests {
    private static func bytes(_ hexadecimal: String) -> [UInt8] {
        let digits = Array(hexadecimal)
        return stride(from: 0, to: digits.count, by: 2).map { UInt8(String(digits[$0...($0 + 1)]), radix: 16)! }
    }

    private static func decode(
        _ frame: [UInt8],
        limits: ClientProtocolLimits = ClientProtocolLimits()
    ) throws(ClientFrameError) -> [ClientCommand] {
        // Offsets into the slice and into its storage differ.
        let storage = [0, 0, 0] + frame
        var decoder = ClientFrameDecoder(storage[3...], format: .protobuf, limits: limits)
        var commands: [ClientCommand] = []
        while let command = try decoder.next() { commands.append(command) }
        return commands
    }

    // The frames were generated with the reference schema (centrifuge-python, client_pb2).
    @Test(
        "a command means the same in both formats",
        arguments: [
            (
                "2a080122260a01741a0e0a0161120918013202666638ac022206707974686f6e2a013132060a016b120176",
                #"{"id":1,"connect":{"token":"t","subs":{"a":{"recover":true,"epoch":"ff","offset":300}},"#
                    + #""name":"python","version":"1","headers":{"k":"v"}}}"#
            ),
            (
                "1a08022a160a05676f763a61180132036162633807480150017001",
                #"{"id":2,"subscribe":{"channel":"gov:a","recover":true,"epoch":"abc","offset":7,"#
                    + #""positioned":true,"recoverable":true,"flag":1}}"#
            ),
            (
                "1108032a0d0a016158016206666f7373696c",
                #"{"id":3,"subscribe":{"channel":"a","join_leave":true,"delta":"fossil"}}"#
            ),
            ("0908032a050a01617801", #"{"id":3,"subscribe":{"channel":"a","type":1}}"#),
            ("0908032a050a01617003", #"{"id":3,"subscribe":{"channel":"a","flag":3}}"#),
            ("07080432030a0161", #"{"id":4,"unsubscribe":{"channel":"a"}}"#),
            ("1008053a0c0a016112077b226e223a317d", #"{"id":5,"publish":{"channel":"a","data":{"n":1}}}"#),
            ("0b08053a070a0161120200ff", #"{"id":5,"publish":{"channel":"a","b64data":"AP8="}}"#),
            (
                "1b080652170a016138ffffffffffffffffff01420508091201314801",
                #"{"id":6,"history":{"channel":"a","limit":-1,"since":{"offset":9,"epoch":"1"},"reverse":true}}"#
            ),
            ("0408075a00", #"{"id":7,"ping":{}}"#),
            ("0562030a0131", #"{"send":{"data":1}}"#),
            ("0b08086a070a025b5d12016d", #"{"id":8,"rpc":{"method":"m","data":[]}}"#),
            ("07080942030a0161", #"{"id":9,"presence":{"channel":"a"}}"#),
            ("0a080a7a060a0161120174", #"{"id":10,"sub_refresh":{"channel":"a","token":"t"}}"#),
            ("00", "{}"),
        ]
    )
    func commands(_ protobuf: String, _ json: String) throws {
        let decoded = try Self.decode(Self.bytes(protobuf))
        #expect(try decoded == [decodeOne(json)])
    }

    @Test("our extensions have fields from 1001 on")
    func extensions() throws {
        let producer = text(1, "p") + number(2, 4) + number(3, 9)
        let publish =
            text(1, "a") + text(2, "1") + text(1001, "key") + message(1002, producer) + number(1003, 50)
            + message(1004, text(1, "k") + text(2, "v\""))
        let subscribe = text(1, "a") + message(1001, text(1, "cursor") + number(2, 3))
        let acknowledge = text(1, "a") + number(2, 7) + text(3, "ff")
        let presence = text(1, "a") + text(1001, "1f") + number(1002, 7)
        let frame =
            command(1, 7, publish) + command(2, 5, subscribe) + command(3, 1001, acknowledge) + command(4, 8, presence)
        #expect(
            try Self.decode(frame) == [
                decodeOne(
                    #"{"id":1,"publish":{"channel":"a","data":1,"idempotency_key":"key","ttl_ms":50,"#
                        + #""producer":{"id":"p","epoch":4,"seq":9},"tags":{"k":"v\""}}}"#
                ),
                decodeOne(#"{"id":2,"subscribe":{"channel":"a","ack":{"cursor":"cursor","window":3}}}"#),
                decodeOne(#"{"id":3,"ack":{"channel":"a","offset":7,"epoch":"ff"}}"#),
                decodeOne(#"{"id":4,"presence":{"channel":"a","cursor":"1f","limit":7}}"#),
            ]
        )
    }

    @Test("tables, shared cursors and refusals mean the same in both formats")
    func rareFields() throws {
        let cases: [(method: UInt64, fields: [[UInt8]], json: String)] = [
            (5, [number(15, 1), number(16, 2), text(17, "YQ")], #"subscribe":{"type":1,"phase":2,"cursor":"YQ""#),
            (5, [number(18, 5), message(1001, number(3, 1))], #"subscribe":{"limit":5,"ack":{"shared":true}"#),
            (7, [text(2, "1"), number(3, 1), text(4, "k")], #"publish":{"data":1,"type":1,"key":"k""#),
            (7, [text(2, "1"), number(3, 1), number(5, 1)], #"publish":{"data":1,"type":1,"removed":true"#),
            (5, [message(13, text(1, "x"))], #"subscribe":{"tf":{"op":"x"}"#),
            (
                5, [message(13, text(1, "not") + message(6, text(2, "k") + text(3, "in") + text(5, "v")))],
                #"subscribe":{"tf":{"op":"not","nodes":[{"key":"k","cmp":"in","vals":["v"]}]}"#
            ),
            (
                10, [message(1001, text(2, "k") + text(3, "gt") + text(4, "1"))],
                #"history":{"tf":{"key":"k","cmp":"gt","val":"1"}"#
            ),
            (10, [number(7, 5)], #"history":{"limit":5"#), (1001, [number(2, 7)], #"ack":{"offset":7"#),
            (1002, [number(2, 7), text(3, "f"), text(4, "r")], #"nack":{"offset":7,"epoch":"f","reason":"r""#),
        ]
        for (method, fields, json) in cases {
            let decoded = try Self.decode(command(1, method, text(1, "a") + Array(fields.joined())))
            #expect(try decoded == [decodeOne(#"{"id":1,"\#(json),"channel":"a"}}"#)])
        }
    }

    @Test("an out-of-bounds field invalidates the command; malformed bytes close the connection")
    func refusals() throws {
        func bad(_ command: [UInt8]) throws -> Bool { try Self.decode(command)[0].method == .invalid(.badRequest) }
        #expect(try bad(command(1, 5, text(1, "a\n"))))
        #expect(try bad(command(1, 5, text(1, String(repeating: "a", count: 256)))))
        #expect(try bad(command(1, 5, [])))
        #expect(try bad(command(1, 5, number(1, 7))), "a number instead of a string")
        #expect(try bad(command(1, 7, text(1, "a") + text(2, "1") + message(1002, []))), "a producer without a name")
        #expect(try bad(command(1, 7, text(1, "a"))), "nothing to publish")
        let long = String(repeating: "a", count: 256)
        for field: UInt64 in [4, 1001] {
            #expect(try bad(command(1, 7, text(1, "a") + text(2, "1") + text(field, long))), "a long key")
        }
        #expect(try bad(command(1, 5, text(1, "a") + message(1001, text(1, long)))), "a long cursor")
        #expect(try bad(command(1, 5, message(1, [0xFF]))), "not UTF-8")
        #expect(try bad(framed(number(1, 1) + message(5, text(1, "a")) + message(6, text(1, "a")))), "two methods")
        #expect(try Self.decode(framed(number(1, 1)))[0].method == .invalid(.methodNotFound))
        #expect(try Self.decode(framed(message(5, text(1, "a")))) == [.missingID])
        #expect(throws: ClientFrameError.empty) { try Self.decode([]) }
        for broken in ["030f0101", "02ffff", "0308018a"] {
            #expect(try Self.decode(Self.bytes(broken + "00")).map(\.errorCode) == [107, nil])
        }
        for broken in ["05", "80", "0208", "0b0801ffffffffffffffffffff"] {
            #expect(throws: ClientFrameError.self) { try Self.decode(Self.bytes(broken)) }
        }
    }

    @Test("random bytes neither crash nor take long")
    func random() {
        var random = Xoshiro256(seed: 7)
        for _ in 0..<Effort.of(4000, thorough: 20_000) {
            var frame = Self.bytes("1a08022a160a05676f763a61180132036162633807480150017001")
            for _ in 0...random.below(4) {
                frame[Int(random.below(UInt64(frame.count)))] = UInt8(truncatingIfNeeded: random.next())
            }
            _ = try? Self.decode(frame)
        }
    }

    @Test("replies and pushes carry the schema's numbers")
    func replies() {
        var result = SubscribeResult()
        result.epoch = 0xABC
        result.offset = 300
        result.recoverable = true
        let body = String(repeating: "x", count: 200)
        result.publications = [
            OutgoingPublication(
                data: slice(body),
                form: .text,
                offset: 300,
                time: 5,
                id: .unstored(node: 0xA1, shard: 2, start: 0xF00, number: 17),
                tags: slice(#"{"k":"\u0041"}"#)
            )
        ]
        var out: [UInt8] = []
        ReplyEncoder.appendSubscribe(id: 2, result, as: .protobuf, to: &out)
        let publication =
            text(4, body) + number(6, 300) + number(9, 5) + text(1001, "a1.2.f00-17")
            + message(7, text(1, "k") + text(2, "A"))
        let fields = number(3, 1) + text(6, "abc") + number(9, 300) + message(7, publication)
        #expect(out == framed(number(1, 2) + message(6, fields)))

        out = []
        var connect = ConnectResult()
        connect.client = slice("c")
        connect.subscriptions = [.init(channel: slice("r"), result: SubscribeResult())]
        ReplyEncoder.appendConnect(id: 1, connect, as: .protobuf, to: &out)
        let entry = text(1, "r") + message(2, [])
        #expect(
            out == framed(number(1, 1) + message(5, text(1, "c") + message(6, entry) + number(7, 25) + number(8, 1)))
        )

        out = []
        PushEncoder.appendPublication(
            channel: [0xFF][...],
            OutgoingPublication(data: [0, 255], form: .binary),
            as: .protobuf,
            to: &out
        )
        #expect(out == framed(message(4, text(2, "\u{FFFD}") + message(4, [4 << 3 | 2, 2, 0, 255]))))

        out = []
        ReplyEncoder.appendError(id: 9, .tooManyRequests, as: .protobuf, to: &out)
        #expect(out == framed(number(1, 9) + message(2, number(1, 111) + text(2, "too many requests") + number(3, 1))))

        out = []
        PushEncoder.appendPing(as: .protobuf, to: &out)
        #expect(out == [0])
    }

    // MARK: Encoding by the specification

    private func varint(_ value: UInt64) -> [UInt8] {
        value < 128 ? [UInt8(value)] : [UInt8(value & 127) | 128] + varint(value >> 7)
    }

    private func number(_ field: UInt64, _ value: UInt64) -> [UInt8] { varint(field << 3) + varint(value) }
    private func message(_ field: UInt64, _ content: [UInt8]) -> [UInt8] { varint(field << 3 | 2) + framed(content) }
    private func text(_ field: UInt64, _ text: String) -> [UInt8] { message(field, ascii(text)) }
    private func framed(_ content: [UInt8]) -> [UInt8] { varint(UInt64(content.count)) + content }

    private func command(_ id: UInt64, _ method: UInt64, _ request: [UInt8]) -> [UInt8] {
        framed(number(1, id) + message(method, request))
    }

    @Test("texts and numbers are accepted up to their limits", arguments: [0, 1])
    func limits(excess: Int) throws {
        let name = String(repeating: "a", count: 255 + excess)
        let reason = String(repeating: "a", count: 1024 + excess)
        let (room, more) = (text(1, "a"), UInt64(excess))
        let cases: [(method: UInt64, fields: [[UInt8]])] = [
            (4, [text(4, name)]), (4, [text(5, name)]), (6, [text(1, name)]), (13, [text(2, name)]),
            (7, [room, text(2, "1"), message(1002, text(1, name))]), (7, [room, text(2, "1"), text(4, name)]),
            (1002, [room, text(3, "f"), text(4, reason)]), (5, [room, number(16, 2 + more)]),
            (5, [room, message(1001, number(2, 0xFFFF_FFFF + more))]), (8, [room, number(1002, 0x7FFF_FFFF + more)]),
        ]
        for (index, row) in cases.enumerated() {
            let decoded = try Self.decode(command(1, row.method, Array(row.fields.joined())))
            let isAccepted = decoded[0].errorCode == nil
            #expect(isAccepted == (excess == 0), "row \(index)")
        }
    }
}
