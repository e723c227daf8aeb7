import FanOut
import Primitives
import Testing

private struct Frame: SharedFrame {
    var bytes: [UInt8]

    init(_ text: String) { bytes = Array(text.utf8) }
}

extension Delivery<Frame> {
    /// Ends the turn, and returns what each flushed connection gets.
    fileprivate mutating func flush() -> [UInt32: String] {
        var written: [UInt32: String] = [:]
        while let slot = nextToFlush() {
            let list = take(slot)
            let earlier = written.updateValue(String(decoding: joined(list), as: UTF8.self), forKey: slot)
            #expect(earlier == nil, "a connection is flushed once")
        }
        endTurn()
        return written
    }
}

@Suite struct DeliveryTests {
    private final class CountedFrame: SharedFrame {
        let bytes: [UInt8] = [0]
    }

    @Test("Connections that are left for later turns get all their frames once and in order", arguments: 0..<8)
    func partialTurns(seed: Int) {
        var random = Xoshiro256(seed: UInt64(seed))
        var delivery = Delivery<Frame>()
        let slots = Array<UInt32>(0..<20)
        for slot in slots { delivery.open(slot, form: UInt16(slot % 2)) }
        var (expected, written) = ([UInt32: String](), [UInt32: String]())
        for turn in 0..<200 {
            let chosen = slots.filter { _ in random.below(3) > 0 }
            _ = delivery.spread(to: chosen) { Frame("\(turn).\($0) ") }
            for slot in chosen { expected[slot, default: ""] += "\(turn).\(slot % 2) " }
            for _ in 0..<random.below(8) {
                guard let slot = delivery.nextToFlush() else { break }
                let list = delivery.take(slot)
                written[slot, default: ""] += String(decoding: delivery.joined(list), as: UTF8.self)
            }
            delivery.endTurn()
        }
        written.merge(delivery.flush(), uniquingKeysWith: +)
        #expect(written == expected && !delivery.hasOutput)
    }

    @Test("Written frames are freed even if some connection is always waiting")
    func endlessOutput() {
        var delivery = Delivery<CountedFrame>()
        let slots = Array<UInt32>(0..<4)
        for slot in slots { delivery.open(slot, form: 0) }
        var first = CountedFrame()
        for turn in 0..<12 {
            _ = delivery.spread(to: slots) { _ in turn == 0 ? first : CountedFrame() }
            if let slot = delivery.nextToFlush() { _ = delivery.take(slot) }
            delivery.endTurn()
        }
        let isFreed = isKnownUniquelyReferenced(&first)
        #expect(isFreed && delivery.waiting == 3)
    }

    @Test("A message is encoded once for each form, and connections with equal lists share one buffer")
    func sharing() {
        var delivery = Delivery<Frame>()
        let slots = Array<UInt32>(0..<1000)
        for slot in slots { delivery.open(slot, form: slot == 999 ? 5 : 0) }
        var encodings = 0
        for text in ["ab", "cd"] {
            let served = delivery.spread(to: slots) { form in
                encodings += 1
                return Frame("\(text)\(form)")
            }
            #expect(served == 1000)
        }
        #expect(encodings == 4)
        let (first, last, other) = (delivery.take(0), delivery.take(998), delivery.take(999))
        #expect(first == last && delivery.isShared(first) && !delivery.isShared(other))
        #expect(delivery.bytes(of: first) == 6 && delivery.count(of: first) == 2)
        let buffers = [delivery.joined(first), delivery.joined(last), delivery.joined(other)]
        #expect(buffers.map { String(decoding: $0, as: UTF8.self) } == ["ab0cd0", "ab0cd0", "ab5cd5"])
        #expect(buffers[0].withUnsafeBytes { one in buffers[1].withUnsafeBytes { $0.baseAddress == one.baseAddress } })
    }

    @Test("A list is shared only while several connections have exactly that list")
    func users() {
        var delivery = Delivery<Frame>()
        for slot: UInt32 in 0..<4 { delivery.open(slot, form: 0) }
        _ = delivery.spread(to: [0, 1, 2]) { _ in Frame("a") }
        _ = delivery.spread(to: [1, 2, 3]) { _ in Frame("b") }
        let lists = (0..<4).map { delivery.take($0) }
        #expect(lists.map(delivery.isShared) == [false, true, true, false])
    }

    @Test("A list takes its first frame whatever its size, and later ones within the limits")
    func limits() {
        var delivery = Delivery<Frame>(maxBytes: 4, maxFrames: 3)
        for slot: UInt32 in 0..<3 { delivery.open(slot, form: 0) }
        let offers: [(UInt32, String)] = [
            (0, "too long"), (0, "x"), (1, "ab"), (1, "cd"), (1, "e"), (2, "a"), (2, "b"), (2, "c"), (2, "d"),
        ]
        let taken = offers.map { delivery.give(Frame($1), to: $0) }
        #expect(taken == [true, false, true, true, false, true, true, true, false])
        #expect(delivery.flush() == [0: "too long", 1: "abcd", 2: "abc"])
    }

    @Test("A connection that is marked during its flush is flushed again in the same turn")
    func markedAgain() {
        var delivery = Delivery<Frame>()
        delivery.open(3, form: 0)
        #expect(!delivery.hasOutput)
        delivery.mark(3)
        #expect(delivery.hasOutput)
        #expect(delivery.nextToFlush() == 3)
        _ = delivery.give(Frame("more"), to: 3)
        #expect(delivery.flush() == [3: "more"])
        #expect(!delivery.hasOutput)
    }

    @Test("Each connection gets what its lane took, in order, while lanes open, close and hold", arguments: 1...20)
    func againstPlainLists(seed: UInt64) {
        var random = Xoshiro256(seed: seed)
        var delivery = Delivery<Frame>(maxFrames: 6)
        var lanes: [UInt32: (form: UInt16, isDirect: Bool, frames: [String])] = [:]
        for step in 0..<500 {
            let slot = UInt32(random.below(8))
            switch random.below(12) {
            case 0, 1, 2:
                guard lanes[slot] == nil else { continue }
                let form = UInt16(random.below(12) * 64)
                lanes[slot] = (form, true, [])
                delivery.open(slot, form: form)
            case 3:
                lanes[slot] = nil
                delivery.close(slot)
            case 4:
                let isDirect = random.below(2) == 0
                lanes[slot]?.isDirect = isDirect
                delivery.setDirect(slot, isDirect)
            case 5:
                let expected = lanes.mapValues { $0.frames.joined() }.filter { !$1.isEmpty }
                #expect(delivery.flush().filter { !$1.isEmpty } == expected)
                lanes = lanes.mapValues { ($0.form, $0.isDirect, []) }
            case 6:
                guard let lane = lanes[slot] else { continue }
                let list = delivery.take(slot)
                #expect(delivery.frames(of: list).map { String(decoding: $0.bytes, as: UTF8.self) } == lane.frames)
                lanes[slot]?.frames = []
            default:
                let slots = Array<UInt32>(0..<10).filter { _ in random.below(3) > 0 }
                let served = delivery.spread(to: slots) { Frame("\(step)/\($0) ") }
                let open = slots.filter { lanes[$0] != nil }
                let taking = open.filter { lanes[$0]!.isDirect && lanes[$0]!.frames.count < 6 }
                #expect(served == taking.count && Array(delivery.congested) == open.filter { !taking.contains($0) })
                for slot in taking {
                    let form = lanes[slot]!.form
                    lanes[slot]!.frames.append("\(step)/\(form) ")
                }
            }
        }
    }
}
