import Broker
import Testing

@Suite struct MirroredValueTests {
    @Test("a mirrored value is JSON, even with infinite scores, binary strings or no content")
    func json() {
        func text(_ type: String, _ parts: [[UInt8]]?, deadline: UInt64 = 0) -> String {
            let value = MirroredValue(type: type, deadline: deadline, version: 255, parts: parts)
            return String(decoding: value.json, as: UTF8.self)
        }
        let scores = ["a", "-inf", "b", "2", "c", "inf"].map { Array($0.utf8) }
        let cases: [(String, String)] = [
            (text("zset", scores), #"{"type":"zset","value":{"a":"-inf","b":2,"c":"inf"}}"#),
            (text("set", [[0xff], [0x22]]), #"{"type":"set","value":[{"base64":"/w=="},"\""]}"#),
            (text("stream", nil, deadline: 7), #"{"type":"stream","version":"ff","expires_at_ms":7}"#),
        ]
        for (actual, expected) in cases { #expect(actual == expected) }
    }
}
