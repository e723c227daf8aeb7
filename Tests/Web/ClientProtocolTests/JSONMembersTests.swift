import JSON
import Testing

@Suite struct JSONMembersTests {
    @Test("members are found once, by their exact name unless case is ignored, and only with the right type")
    func members() throws {
        let text = ascii(#"{"expireAt":1.5,"no":null,"word":"true","list":["a",null],"mixed":[1],"in":{"A":true}}"#)
        let (exact, lenient) = try (JSONMembers(text), JSONMembers([0xEF, 0xBB, 0xBF] + text, ignoresCase: true))
        #expect([exact, lenient].map { $0.seconds("expire_at") } == [nil, 1.5])
        #expect([exact, lenient].map { $0.object("in")?.isTrue("a") } == [false, true])
        #expect(["word", "list", "mixed"].map(exact.strings) == [[ascii("true")], [ascii("a")], nil])
        #expect(!exact.has("no") && exact.valueText("no") == nil && !exact.isTrue("word"))
        for invalid in [#"{"a":1,"\u0061":2}"#, "{} 1"] {
            #expect(throws: JSONError.self) { try JSONMembers(ascii(invalid)) }
        }
    }

    @Test("a suggested name is the nearest one within two letters, or fewer for a short word")
    func nearestName() {
        let names = ["channels", "channel", "id", "idempotency_key"]
        let found = ["chanel", "chnel", "chnl", "xy", "Idem-PotencyKey"].map { NearestName.find($0, among: names) }
        #expect(found == ["channel", "channel", nil, nil, "idempotency_key"])
    }

    @Test("an error names its line, its column in characters, and the likely mistake")
    func errorTexts() {
        for (text, expected) in [
            ("[1,\n\"é\",]", #"line 2, column 5: unexpected "]": there is a comma with nothing after it"#),
            (#"{"a"=1}"#, #"line 1, column 5: unexpected "=": use a colon between a name and its value"#),
            ("[/]", #"line 1, column 2: unexpected "/": JSON has no comments"#),
            ("[\u{1}]", "line 1, column 2: unexpected byte 0x1"),
        ] {
            let error = #expect(throws: JSONError.self) { try validate(ascii(text)) }
            #expect(ascii(text).withUnsafeBytes { error?.text(in: $0) } == expected)
        }
    }
}
