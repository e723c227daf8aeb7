import Primitives
import Testing

@testable import ClientProtocol
@testable import JSON

@Suite struct LenientInputTests {
    @Test(
        "a client's command means the same however its language spells it",
        arguments: [
            (#""data":"hi \ud83d""#, #""data":"hi \ufffd""#),
            (#""data":{"\uDE00":"\ud83d\ud83d\ude00\\ud83d"}"#, #""data":{"\ufffd":"\ufffd\ud83d\ude00\\ud83d"}"#),
            (#""data":1,"idempotency_key":"\ud83d\u0041""#, #""data":1,"idempotency_key":"\ufffdA""#),
            (#""Data":1,"TTL_MS":1.5e3"#, #""data":1,"ttl_ms":1500"#),
            (#""data":1,"tags":[],"producer":null,"b64data":null"#, #""data":1"#),
            (#""data":1,"tags":{"a":"1","b":null,"A":"2"}"#, #""data":1,"tags":{"a":"1","A":"2"}"#),
            (#""data":null,"b64data":"eyJ4Ijox\nfQ==\n""#, #""data":{"x":1}"#),
            (#""b64data":"_-8""#, #""b64data":"/+8=""#),
        ]
    )
    func spellings(unusual: String, usual: String) throws {
        let expected = try ServerAPI.decodePublish(slice(#"{"channel":"a",\#(usual)}"#))
        let body = #"{"Channel":"a",\#(unusual)}"#
        #expect(try ServerAPI.decodePublish(slice(body)) == expected)
        #expect(
            try decodeOne(#"{"Id":2.0,"rpc":null,"Publish":\#(body)}"#)
                == ClientCommand(id: 2, method: .publish, publish: expected)
        )
    }

    @Test(
        "the error for invalid JSON carries the command's id",
        arguments: [
            #"{"id": 5, "publish": {"data": NaN}}"#, #"{"publish":{"data":{"id":3,"a":"\"}","b":NaN}},"id":5}"#,
            #"{"id":5,"unsubscribe":{"channel":"a","Channel":"b"}}"#,
        ]
    )
    func brokenCommand(text: String) throws {
        let command = try decodeOne(text)
        #expect(command.id == 5 && command.errorCode == 107)
    }

    @Test("/ws takes other letter case only if the message would be invalid otherwise")
    func plain() throws {
        let own = try PlainMessage.decode(slice(#"{"content":1,"user":2,"type":null,"Type":"chat"}"#))
        let extra = PlainMessage.Extra(name: slice("Type"), value: slice(#""chat""#))
        #expect(own.message == .message(content: slice("1"), user: slice("2"), room: nil, extras: [extra]))
        #expect(try PlainMessage.decode(slice(#"{"Type":"Join","Room":"A"}"#)).message == .join(room: slice("A")))
    }

    @Test("ISO 8601 times need an offset and an existing day")
    func times() {
        for text in [
            "2028-02-29T07:30Z", "2028-02-29t09:30:00+02:00", "2028-02-28 23:30:00 -0800", "20280229T073000Z",
            "2028-02-29 08:30:00.0000001+01", "2028-02-29T13:00+05:30[Asia/Kolkata]", "2028-02-29 07:30:00 UTC",
        ] { #expect(ISOTime.parse(slice(text)) == 1_835_422_200_000, "\(text)") }
        #expect(ISOTime.parse(slice("1970-01-01T00:00:01,25Z")) == 1250)
        for text in [
            "", "2028-02-29", "2028-02-29T07:30:00", "2100-02-29T07:30Z", "2028-04-31T07:30Z", "2028-02-29T07:30+02:61",
            "1970-01-01T00:00+01:00", "2028-02-29T07:30:00.Z",
        ] { #expect(ISOTime.parse(slice(text)) == nil, "\(text)") }
    }

    @Test(
        "Protobuf clients get the bytes of b64info, and JSON clients get JSON",
        arguments: [[0xFF, 0, 1], ascii("\tAnn"), ascii(#""Ann""#), ascii("{}")]
    )
    func info(bytes: [UInt8]) {
        let stored = StoredInfo.encode(bytes[...])
        #expect(StoredInfo.bytes(stored) == bytes[...] && StoredInfo.json(stored) == PayloadForm.asJSON(bytes[...]))
        #expect(isValid(string(stored)), "older nodes copy it into JSON frames")
    }

    @Test("channel patterns have a bounded number of alternatives")
    func patterns() throws {
        for (text, expected) in [("{a,b}:*", "a:1 b:2"), ("{a:{1,2},c}", "a:1 c"), ("[!a]:?", "b:2"), ("{a}*", "{a}x")]
        {
            let pattern = try #require(ChannelPattern(slice(text)))
            let found = ["a:1", "b:2", "c", "{a}x"].filter { pattern.matches(slice($0)) }
            #expect(found.joined(separator: " ") == expected)
        }
        #expect(ChannelPattern(slice(String(repeating: "{a,b}", count: 50))) == nil)
    }
}
