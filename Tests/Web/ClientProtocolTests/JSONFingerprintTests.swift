import JSON
import Testing

@Suite struct JSONFingerprintTests {
    @Test func `values have the same fingerprint if they differ only in their spelling`() {
        let groups = [
            [#"{"b":[1,"é/"],"a":null}"#, #" {"a": 5, "\u0062": [1.0, "\u00e9\/"], "a": null}"#],
            ["1500", "1.5e3", "1500.00", "0.15E+4"], ["-0.015", "-15e-3"], ["0", "-0", "0.0e7"],
            ["150"], ["-1500"], [#""1500""#], ["9007199254740993"], ["9007199254740992"],
            ["[1,2]"], ["[2,1]"], ["[[1],2]"], ["[]"], ["{}"], ["true"], [#""true""#],
            [#"{"a":1,"b":2}"#], [#"{"a":2,"b":1}"#], [#"{"a":"b"}"#], [#"{"b":"a"}"#], ["{x", "[1,"],
        ]
        let found = groups.map { Set($0.map { JSONFingerprint.of(Array($0.utf8)) }) }
        #expect(found.allSatisfy { $0.count == 1 })
        #expect(Set(found).count == groups.count)
        #expect(found.last == [nil])
    }
}
