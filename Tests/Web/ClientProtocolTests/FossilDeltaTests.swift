import Primitives
import Testing

@testable import ClientProtocol

@Suite struct FossilDeltaTests {
    @Test("a delta has Fossil's format, and only applies to its base")
    func format() throws {
        let base = ascii("The quick brown fox jumps over the lazy dog, again and again.")
        let target = ascii("The quick brown fox leaps over the lazy dog, again and again!")
        let delta = try #require(FossilDelta.make(from: base[...], to: target[...]))
        #expect(string(delta) == "y\nK@0,3:leaa@N,1:!3vlHgO;")
        #expect(FossilDelta.apply(delta, to: base) == target)
        #expect(FossilDelta.apply(delta, to: Array(base.reversed())) == nil)
        #expect(FossilDelta.apply(delta, to: []) == nil)
    }

    @Test("a delta restores its target, and never splits a character")
    func edits() {
        // These share their first or their last bytes.
        let letters = ["a", "b", "\"", "é", "è", "©", "€", "₭", "😀", "😁", "🐀"].map { ascii($0) }
        var random = Xoshiro256(seed: 1)
        var made = 0
        for round in 0..<500 {
            let choices = UInt64(round % letters.count + 1)
            var text = (0..<random.below(300)).map { _ in letters[Int(random.below(choices))] }
            let base = Array(text.joined())
            for _ in 0..<random.below(5) {
                let start = Int(random.below(UInt64(text.count + 1)))
                let end = min(text.count, start + Int(random.below(3)))
                let added = (0..<random.below(3)).map { _ in letters[Int(random.below(UInt64(letters.count)))] }
                text.replaceSubrange(start..<end, with: added)
            }
            let target = Array(text.joined())
            guard let delta = FossilDelta.make(from: ([0] + base)[1...], to: target[...]) else { continue }
            made += 1
            let isText = delta.withUnsafeBytes(UTF8Text.isValid)
            #expect(isText && delta.count < target.count && FossilDelta.apply(delta, to: base) == target)
        }
        #expect(made > 300)
    }

    @Test("a delta restores binary data whose parts have moved")
    func moves() {
        var random = Xoshiro256(seed: 2)
        for round in 0..<100 {
            let mask: UInt8 = round % 2 == 0 ? 0xff : 0x81
            let base = (0..<1000).map { _ in UInt8(truncatingIfNeeded: random.next()) & mask }
            let cut = Int(random.below(1000))
            let target = Array(base[cut...]) + [0x80] + Array(base[..<cut])
            let delta = FossilDelta.make(from: base[...], to: target[...]) ?? []
            #expect(FossilDelta.apply(delta, to: base) == target)
        }
    }

    @Test("small changes to a document of 4 KB take less than a fifth of it")
    func size() throws {
        var random = Xoshiro256(seed: 3)
        var prices = [UInt64](repeating: 5, count: 80)
        var base: [UInt8] = []
        for _ in 0..<50 {
            for _ in 0..<5 { prices[Int(random.below(80))] = random.below(10_000) }
            let rows = prices.enumerated().map {
                #"{"symbol":"S\#($0.offset)","currency":"EUR","last_price":\#($0.element)}"#
            }
            let target = ascii("[\(rows.joined(separator: ","))]")
            if !base.isEmpty {
                let delta = try #require(FossilDelta.make(from: base[...], to: target[...]))
                #expect(delta.count < target.count / 5)
            }
            base = target
        }
    }

    @Test("documents that are tiny, unrelated or too large have no delta")
    func refusals() {
        let large = ArraySlice<UInt8>(repeating: 1, count: FossilDelta.maxBytes + 1)
        #expect(FossilDelta.make(from: [], to: slice("1")) == nil)
        #expect(FossilDelta.make(from: large.prefix(100), to: ArraySlice<UInt8>(repeating: 2, count: 100)) == nil)
        #expect(FossilDelta.make(from: large, to: large) == nil)
        #expect(FossilDelta.make(from: large.dropFirst(), to: large.dropFirst()) != nil)
    }

    @Test("JSON clients get a string that holds JSON, whatever the payload is")
    func documents() {
        let cases: [(OutgoingPublication, String)] = [
            (OutgoingPublication(data: slice("{\"a\":\n1}")), #""{\"a\":\n1}""#),
            (OutgoingPublication(data: slice("hi"), form: .text), #""\"hi\"""#),
            (OutgoingPublication(data: [0xff], form: .binary), #""\"/w==\"""#),
        ]
        for (publication, data) in cases {
            let whole = publication.carrying(nil, as: .json)
            let text = encoded { PushEncoder.appendPublication(channel: [], whole, to: &$0) }
            #expect(text == #"{"push":{"pub":{"data":\#(data)}}}"#)
            #expect(publication.document(as: .protobuf) == publication.data)
        }
        var out: [UInt8] = []
        let delta = OutgoingPublication(data: []).carrying([0xff], as: .protobuf)
        PushEncoder.appendPublication(channel: [], delta, as: .protobuf, to: &out)
        #expect(out == [9, 0x22, 7, 0x22, 5, 0x22, 1, 0xff, 0x40, 1])
    }
}
