import Primitives
import Testing

@Suite struct DuplicateCheckTests {
    private func process(_ start: UInt64, _ random: UInt64 = 7, name: String = "a", node: UInt64 = 1)
        -> DuplicateCheck.Process
    {
        DuplicateCheck.Process(name: name, node: NodeID(node), incarnation: start << 32 | random)
    }

    @Test("another process of a node needs a higher start count, unless it only asks or is too old to count")
    func wentBack() {
        var (check, asking) = (DuplicateCheck(), process(4))
        check.accept(process(5))
        asking.isAsking = true
        func objection(_ new: DuplicateCheck.Process) -> String? {
            check.objection(to: new, linked: [], at: .zero, aliveWithin: .seconds(2))
        }
        for new in [process(5), process(6, 0), process(0), process(1, node: 2), asking] {
            #expect(objection(new) == nil, "\(new)")
        }
        for new in [process(5, 6), process(5, 8), process(4), process(1)] {
            let start = new.incarnation >> 32
            #expect(
                objection(new)
                    == "the disk went back in time of 'a': this is its start \(start), and it has had start 5"
            )
        }
    }

    @Test("a link keeps out other processes with its name or identity, except a newer one once it is silent")
    func linked() {
        let cases: [(new: DuplicateCheck.Process, silence: UInt64?, reason: String?)] = [
            (process(5), 0, nil), (process(1, name: "b", node: 2), 0, nil),
            (process(6), 1999, "was heard just now"), (process(6), 2000, nil), (process(6), nil, nil),
            (process(4), 9000, "a newer incarnation"), (process(6, name: "b"), 9000, "is connected as 'a'"),
            (process(5, node: 2), 9000, "is connected with identity"), (process(6, node: 2), 9000, nil),
        ]
        for (new, silence, reason) in cases {
            let heard: Instant? = silence == nil ? nil : .zero
            let objection = DuplicateCheck().objection(
                to: new,
                linked: [(process: process(5), heard: heard)],
                at: .zero + .milliseconds(silence ?? 0),
                aliveWithin: .seconds(2)
            )
            let isExpected = reason.map { objection?.contains($0) == true } ?? (objection == nil)
            #expect(isExpected, "\(new): \(objection ?? "accepted")")
        }
    }
}

@Suite struct LinkLimitTests {
    @Test("a request is forwarded up to each of its limits, and not a byte beyond", arguments: [0, 1])
    func adminRequest(excess: Int) {
        func text(_ count: Int) -> String { String(repeating: "x", count: count + excess) }
        let requests = [
            AdminRequest(isPost: false, target: text(2048)),
            AdminRequest(isPost: true, target: "/", contentType: text(255)),
            AdminRequest(isPost: true, target: "/", body: Array(text(128 << 10).utf8)),
        ]
        #expect(requests.map(\.fits) == [Bool](repeating: excess == 0, count: 3))
    }

    @Test("the names of quotas are cut at their limit")
    func quotaKey() {
        let counts = [255, 256].map { QuotaKey(.userPublishes, [UInt8](repeating: 1, count: $0)).name.count }
        #expect(counts == [255, 255])
    }

    @Test("changed keys are listed without immediate repeats, until they are too many")
    func keyChanges() {
        var changes = KeyChanges()
        let size = KeyChanges.byteLimit / 2 - KeyChanges.keyOverhead
        for byte: UInt8 in [1, 1, 2] { changes.note([UInt8](repeating: byte, count: size)) }
        #expect(changes.keys.map(\.first) == [1, 2])
        changes.note([])
        #expect(changes == .everything && !changes.isEmpty)
    }
}
