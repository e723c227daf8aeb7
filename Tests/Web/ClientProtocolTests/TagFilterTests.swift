import Primitives
import Testing

@testable import ClientProtocol

@Suite struct TagFilterTests {
    /// `'` stands for `"`.
    private func read(_ text: String) -> TagFilter.Requested { TagFilter.read(json(text), as: .json) }
    private func json(_ text: String) -> ArraySlice<UInt8> { ascii(text).map { $0 == 0x27 ? 0x22 : $0 }[...] }

    private func passes(_ tag: String?, _ comparison: String, _ value: String) throws -> Bool {
        let tags: ArraySlice<UInt8> = tag.map { json("{'other':'1','k':'\($0)'}") } ?? []
        return try read("{'key':'k','cmp':'\(comparison)','val':'\(value)'}").get().matches(MessageTags(tags))
    }

    private func refusal(_ text: String) -> String {
        guard case .failure(let error) = read(text), error.code == 107 else { return "" }
        return error.message
    }

    @Test("a missing tag only passes the negative comparisons")
    func missingTag() throws {
        for name in ["eq", "sw", "ew", "ct", "gt", "gte", "lt", "lte"] { #expect(try !passes(nil, name, "0")) }
        #expect(try passes(nil, "neq", "0") && passes(nil, "nex", "") && !passes(nil, "ex", ""))
        #expect(try passes("", "ex", "") && !passes("", "nex", ""))
        #expect(try read("{'key':'k','cmp':'in','vals':['']}").get().matches(MessageTags([])))
        #expect(try read("{'key':'k','cmp':'nin','vals':['a']}").get().matches(MessageTags([])))
    }

    @Test("comparisons of text agree with the standard library")
    func texts() throws {
        var random = Xoshiro256(seed: 1)
        for _ in 0..<1000 {
            let tag = string((0..<random.below(12)).map { _ in 0x61 + UInt8(random.below(2)) })
            let value = string((0...random.below(5)).map { _ in 0x61 + UInt8(random.below(2)) })
            let occurs = (0...tag.count).contains { tag.dropFirst($0).hasPrefix(value) }
            let expected = [tag == value, tag != value, tag.hasPrefix(value), tag.hasSuffix(value), occurs]
            let found = try ["eq", "neq", "sw", "ew", "ct"].map { try passes(tag, $0, value) }
            #expect(found == expected, "\(tag), \(value)")
        }
    }

    private func spell(_ hundredths: Int, _ random: inout Xoshiro256) -> String {
        let sign = hundredths < 0 ? "-" : random.chance(1, in: 4) ? "+" : ""
        let zeros = String(repeating: "0", count: Int(random.below(3)))
        let (whole, rest) = abs(hundredths).quotientAndRemainder(dividingBy: 100)
        let fraction = rest == 0 && zeros.isEmpty ? "" : ".\(rest / 10)\(rest % 10)\(zeros)"
        return "\(sign)\(zeros)\(whole)\(fraction)"
    }

    @Test("numbers are compared by value, however they are spelled")
    func numbers() throws {
        var random = Xoshiro256(seed: 2)
        for _ in 0..<1000 {
            let left = Int(random.below(2400)) - 1200
            let right = random.chance(1, in: 2) ? left + Int(random.below(3)) - 1 : Int(random.below(2400)) - 1200
            let (tag, value) = (spell(left, &random), spell(right, &random))
            let expected: [Bool] = [left > right, left >= right, left < right, left <= right]
            let found = try ["gt", "gte", "lt", "lte"].map { try passes(tag, $0, value) }
            #expect(found == expected, "\(tag), \(value)")
        }
        #expect(try passes("9007199254740993", "gt", "9007199254740992.9999999999999999999"))
        #expect(try passes("-0.0", "gte", "0"))
        let long = String(repeating: "1", count: 201)
        for text in ["1e3", ".5", "5.", "-", " 1", "1.2.3", "NaN", "0.00000000000000000001", long] {
            #expect(try !passes(text, "gte", "0") && !passes(text, "lt", "0") && !passes("0", "lte", text), "\(text)")
        }
    }

    /// A filter on the tags a and c, which are set, and b, and whether it passes.
    private func tree(_ random: inout Xoshiro256, depth: Int) -> (text: String, passes: Bool) {
        let kind = Int(random.below(depth == 0 ? 3 : 6))
        if kind < 3 { return ("{'key':'\(["a", "b", "c"][kind])','cmp':'ex'}", kind != 1) }
        var nodes: [(text: String, passes: Bool)] = []
        for _ in 0...(kind == 5 ? 0 : random.below(3)) { nodes.append(tree(&random, depth: depth - 1)) }
        let passing = nodes.filter { $0.passes }.count
        let results: [Bool] = [passing == nodes.count, passing > 0, passing == 0]
        let list = nodes.map { $0.text }.joined(separator: ",")
        return ("{'op':'\(["and", "or", "not"][kind - 3])','nodes':[\(list)]}", results[kind - 3])
    }

    @Test("and, or and not combine nodes")
    func trees() throws {
        var random = Xoshiro256(seed: 3)
        let tags = MessageTags(json("{'a':'','c':'1'}"))
        for _ in 0..<300 {
            let (text, expected) = tree(&random, depth: 4)
            #expect(try read(text).get().matches(tags) == expected, "\(text)")
        }
    }

    @Test("the spelling of a filter does not make it a different one")
    func equality() throws {
        let plain = try read("{'key':'k','cmp':'eq','val':'a'}").get()
        #expect(try read(#"{ 'val':'\u0061', 'op':'', 'nodes':null, 'cmp':'eq', 'key':'k' }"#).get() == plain)
        #expect(try read("{'key':'k','cmp':'neq','val':'a'}").get() != plain)
    }

    @Test("a filter that is malformed, too deep or too long is refused with the reason")
    func refusals() {
        func deep(_ levels: Int) -> String {
            String(repeating: "{'op':'not','nodes':[", count: levels - 1) + "{'cmp':'ex'}"
                + String(repeating: "]}", count: levels - 1)
        }
        func list(_ count: Int) -> String {
            "{'key':'k','cmp':'in','vals':[\(Array(repeating: "''", count: count).joined(separator: ","))]}"
        }
        #expect(refusal(deep(16)).isEmpty && refusal(list(255)).isEmpty)
        let cases: [(String, String)] = [
            (deep(17), "too deep"), (deep(300), "too deep"), (list(256), "257 comparisons"),
            (list(3000), "8192 bytes"), ("{'key':'k'}", "cmp must be"), ("{'op':'xor'}", "op must be"),
            ("{'op':'and'}", "at least one"), ("{'op':'not'}", "exactly one"), ("{'cmp':'eq','val':'a'}", "a key"),
            ("{'key':'k','cmp':'ct'}", "takes val"), ("{'key':'k','cmp':'in','val':'a'}", "takes vals"),
            ("{'key':'k','cmp':'ex','val':'a'}", "neither"), ("{'key':'k','cmp':'gt','val':1}", "strings"),
            ("{'key':", "bad filter"), ("{'cmp':'ex'} 1", "bad filter"),
        ]
        for (text, reason) in cases { #expect(refusal(text).contains(reason), "\(text.prefix(60))") }
    }

    @Test("a search and long texts cost more, a filter may have 8,192 bytes, and a number 200")
    func costs() throws {
        let long = String(repeating: "a", count: 63)
        let cases: [String: Int] = ["'ct','val':'a'": 16, "'eq','val':'\(long)'": 2, "'in','vals':['\(long)']": 3]
        for (rest, cost) in cases { #expect(try read("{'key':'k','cmp':\(rest)}").get().cost == cost, "\(rest)") }
        let longest = "{'cmp':'ex'}" + String(repeating: " ", count: 8180)
        #expect(refusal(longest).isEmpty && refusal(longest + " ").contains("8192 bytes"))
        #expect(refusal("{'op':'not','nodes':[{'cmp':'ex'},{'cmp':'ex'}]}").contains("exactly one"))
        #expect(try passes(String(repeating: "1", count: 200), "gt", "0"))
    }
}
