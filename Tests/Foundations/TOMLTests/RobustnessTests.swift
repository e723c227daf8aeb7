import Foundation
import Primitives
import TOML
import TestKit
import Testing

@Suite struct RobustnessTests {
    private static let sample = URL(filePath: Checkout.root + "/docs/examples/cluster.toml")

    /// Has the forms that `cluster.toml` does not use.
    private static let forms = """
        title = 'TOML'
        born = 1979-05-27T07:32:00-08:00
        days = [1979-05-27, 07:32:00, 1979-05-27 07:32:00.5]
        data = [["a", 'b'], [3.14, -2E-2, inf, nan], { x = 1, y.z = 0xff, "q w" = [] }]
        [servers.alpha]
        a.b.c = 1_000
        a.b.d = "\\t\\u00e9\\U0001F600"
        text = \"""
        many ""quotes"" \\
           joined
        end\"""
        raw = '''
        \\n ''x'''
        [servers.alpha.a.e]
        [[products]]
        name = "é"
        [[products]]
        [[products.variety]]
        [products.variety.colour]
        """

    @Test("no edit of a file crashes the parser, and what is accepted means the same when it is written again")
    func edits() throws {
        let sample = try String(contentsOf: RobustnessTests.sample, encoding: .utf8)
        let settings = sample.split(separator: "\n").filter { !$0.hasPrefix("#") }.joined(separator: "\n")
        var random = Xoshiro256(seed: 1)
        var accepted = 0
        let rounds = Effort.of(5000, thorough: 20_000)
        for round in 0..<rounds {
            let text = edit(round % 10 == 0 ? settings : RobustnessTests.forms, &random)
            do throws(TOMLSyntaxError) {
                let written = document(try TOMLNode.parse(text))
                accepted += 1
                let again = document(try TOMLNode.parse(written))
                #expect(again == written, "\(text)")
            } catch {
                // Uses Unicode scalars, because Swift treats CRLF as a single character.
                let lines = text.unicodeScalars.split(separator: "\n", omittingEmptySubsequences: false)
                try #require(lines.indices.contains(error.line - 1), "\(error) in \(text)")
                #expect((1...lines[error.line - 1].count + 1).contains(error.column), "\(error) in \(text)")
            }
        }
        #expect(
            (5..<95).contains(accepted * 100 / rounds),
            "the edits are neither all harmless nor all fatal: \(accepted)"
        )
    }

    @Test("large documents are read or refused in a time that grows with their size", .timeLimit(.minutes(5)))
    func bounds() throws {
        func refusal(_ text: String) -> String? {
            do throws(TOMLSyntaxError) {
                _ = try TOMLNode.parse(text)
                return nil
            } catch {
                return error.reason
            }
        }
        func many(_ text: String, _ count: Int) -> String { String(repeating: text, count: count) }
        let most = TOMLBounds.bytes - 10
        #expect(refusal("#" + many("x", TOMLBounds.bytes)) == "larger than 1048576 bytes")
        let deep = "more than 32 levels of nested tables and lists"
        #expect(refusal("a = " + many("[", most)) == deep)
        #expect(refusal(many("a = {", most / 5)) != nil)
        #expect(refusal("a = " + many("{a = ", 100)) == deep)
        #expect(refusal("[" + many("a.", 20_000) + "a]") == deep)
        #expect(refusal(many("a.", 20_000) + "a = 1") == deep)
        #expect(refusal("[" + many("a.", 30) + "a]\na.b = 1") == deep)
        #expect(refusal("[" + many("a.", 30) + "a]\na = 1") == nil)
        let crowded = "more than 100000 names and values"
        #expect(refusal("a = [" + many("1,", most / 2 - 5) + "]") == crowded)
        #expect(refusal(many("[[a]]\n", 100_001)) == crowded)
        #expect(refusal(many("[[a]]\n", 100_000)) == nil)
        #expect(refusal((0..<99_000).map { "\($0)=1\n" }.joined()) == nil)
        #expect(refusal("a = " + many("1", most)) == "this number is too large")
        #expect(refusal("a = 0." + many("1", most - 10)) == nil)
        #expect(refusal("a = '''" + many("''\n", most / 4)) != nil)
        #expect(refusal("a = \"\"\"" + many("\\\n", most / 2 - 10) + "\"\"\"") == nil)
        #expect(refusal(many("\n", TOMLBounds.bytes)) == nil)
    }

    // MARK: Edits

    private static let pieces = [
        "[", "]", "{", "}", "\"", "'", "=", ".", ",", "#", "\\", "-", "_", " ", "\n", "\r", "\r\n", "0", "9", "e", "x",
        "\"\"\"", "'''", "[[", "]]", "é", "Ü", "\u{0}", "\u{7f}", "\u{a0}", "\u{feff}", "“", "true", "nan", "a = 1\n",
        "a.b = 1\n", "[a]\n", "[servers]\n", "[[products]]\n", "{ a = 1 }", "1979-05-27", "07:32:00", "\\u00e9",
    ]

    /// A few mistakes as people make them: something is lost, added, repeated or moved.
    private func edit(_ text: String, _ random: inout Xoshiro256) -> String {
        var text = Array(text.unicodeScalars)
        for _ in 0...random.below(3) {
            let start = Int(random.below(UInt64(text.count + 1)))
            let end = min(text.count, start + Int(random.below(6)))
            switch random.below(8) {
            case 0: text.removeSubrange(start...)
            case 1, 2: text.removeSubrange(start..<end)
            case 3: text.insert(contentsOf: text[start..<min(text.count, start + 60)], at: start)
            case 4:
                var lines = text.split(separator: "\n", omittingEmptySubsequences: false)
                let line = lines[Int(random.below(UInt64(lines.count)))]
                lines.insert(line, at: Int(random.below(UInt64(lines.count))))
                text = Array(lines.joined(separator: ["\n"]))
            default:
                let piece = RobustnessTests.pieces[Int(random.below(UInt64(RobustnessTests.pieces.count)))]
                text.insert(contentsOf: piece.unicodeScalars, at: start)
            }
        }
        var edited = String.UnicodeScalarView()
        edited.append(contentsOf: text)
        return String(edited)
    }

    // MARK: Writing

    /// Writes a document with one line for each key of the root.
    private func document(_ root: TOMLNode) -> String {
        guard case .table(let members) = root else { return "" }
        return members.map { "\(quoted($0.key)) = \(text($0.value))\n" }.joined()
    }

    private func text(_ node: TOMLNode) -> String {
        switch node {
        case .string(let text): quoted(text)
        case .integer(let number): String(number)
        case .float(let number): String(number)
        case .boolean(let flag): String(flag)
        case .dateTime(let text): text
        case .array(let elements): "[\(elements.map(text).joined(separator: ", "))]"
        case .table(let members):
            "{\(members.map { "\(quoted($0.key)) = \(text($0.value))" }.joined(separator: ", "))}"
        }
    }

    private func quoted(_ text: String) -> String {
        let escaped = text.unicodeScalars.map { scalar in
            let hex = String(scalar.value, radix: 16)
            return "\\U" + String(repeating: "0", count: 8 - hex.count) + hex
        }
        return "\"\(escaped.joined())\""
    }
}
