import JSON
import Testing

@Suite struct MemberNameTests {
    /// Passes the names of an object to `body`. Returns the error, if any.
    @discardableResult
    private func read(_ object: String, ignoresCase: Bool = true, _ body: (MemberName) -> Void = { _ in }) -> JSONError?
    {
        ascii(object).withUnsafeBytes { raw in
            var scanner = JSONScanner(raw)
            do throws(JSONError) {
                try scanner.enterObject()
                var names = MemberNames(after: scanner.position, ignoresCase: ignoresCase, limit: 40)
                while let name = try names.next(&scanner) {
                    body(name)
                    _ = try scanner.value()
                }
                return nil
            } catch {
                return error
            }
        }
    }

    private func matches(_ spelling: String, _ text: String, ignoresCase: Bool = true) -> Bool {
        // A name near the end of the buffer is read in another way.
        var results: [Bool] = []
        for padding in ["", String(repeating: " ", count: 20)] {
            read("{\"\(spelling)\":1\(padding)}", ignoresCase: ignoresCase) { results.append($0.matches(text)) }
        }
        #expect(results.count == 2 && results.first == results.last)
        return results.first == true
    }

    @Test("a name of any length matches only if all of its bytes do")
    func lengths() {
        for length in 0...20 {
            let name = String("abcdefghijklmnopqrstuvwxyz".prefix(length))
            #expect(matches(name, name) && matches(name.uppercased(), name))
            #expect(!matches(name + "a", name) && !matches(name, name + "a") && !matches(name + #"\u0000"#, name))
            for place in 0..<length {
                let other = name.prefix(place) + "_" + name.dropFirst(place + 1)
                #expect(!matches(String(other), name))
            }
        }
    }

    @Test("only the letters of ASCII lose their case, and only if it is ignored")
    func letterCase() {
        #expect(matches("@AZ[`az{É", "@az[`az{É"))
        #expect(!matches("@", "`") && !matches("[", "{") && !matches("É", "é"))
        #expect(!matches("A", "a", ignoresCase: false) && matches("A", "A", ignoresCase: false))
    }

    @Test("escapes in a name count as their characters")
    func escapes() {
        #expect(matches(#"d\u0061ta"#, "data") && matches(#"D\u0041TA"#, "data"))
        #expect(matches(#"a_name_beyond_sixteen_byte\u0053"#, "a_name_beyond_sixteen_bytes"))
    }

    @Test("a repeated name is refused, however many members come before it")
    func repetitions() {
        for count in [1, 2, 15, 16, 17, 39] {
            // The names differ only after their first sixteen bytes, so that many have the same hash.
            let members = (10..<10 + count).map { "\"a_name_that_ends_with_\($0)\":{\"a\":1}," }.joined()
            #expect(read("{" + members + #""other":1}"#) == nil)
            for repeated in [10, 9 + count] {
                let object = "{" + members + "\"A_name_that_ends_with_\(repeated)\":1}"
                #expect(read(object) == JSONError(.duplicateMember, at: 1 + members.utf8.count))
                #expect(read(object, ignoresCase: false) == nil)
            }
        }
    }

    @Test("an object may not have more members than its limit")
    func limit() {
        let members = (0...40).map { "\"\($0)\":1" }
        #expect(read("{" + members.dropLast().joined(separator: ",") + "}") == nil)
        #expect(read("{" + members.joined(separator: ",") + "}")?.kind == .tooManyMembers)
    }
}
