import BackupFormat
import Primitives
import Testing

@Suite struct LogHoldTests {
    private let one = GroupID(rawValue: 1)
    private let two = GroupID(rawValue: 2)
    private static let hour: Timestamp = 3_600_000

    private func backUp(_ hold: inout LogHold, _ kind: LogHold.Kind, at index: LogIndex) {
        hold.beginCut(behind: [one: index, two: index], at: Self.hour)
        hold.noteStored(kind)
    }

    private func held() -> LogHold {
        var hold = LogHold(lifetime: Self.hour)
        backUp(&hold, .series, at: 10)
        for group in [one, two] { #expect(hold.request(group, below: 50, at: Self.hour)?.below == 10) }
        return hold
    }

    @Test("without a backup, nothing is held")
    func unused() {
        var hold = LogHold(lifetime: Self.hour)
        #expect(hold.request(one, below: 50, at: 0)?.below == 50)
        #expect(hold.held.isEmpty)
    }

    @Test("the log stays until the series continues, whatever fails or is backed up in between")
    func series() {
        var hold = held()
        hold.beginCut(behind: [one: 55, two: 55], at: Self.hour)
        #expect(hold.review(at: Self.hour + 600_000).isEmpty)
        backUp(&hold, .single, at: 60)
        #expect(hold.review(at: Self.hour).isEmpty)
        backUp(&hold, .series, at: 70)
        #expect(hold.review(at: Self.hour).map(\.below) == [50, 50])
        #expect(hold.held.isEmpty)
    }

    @Test("the hold survives a restart, and expires whichever way the clock moves", arguments: [0, 2 * hour])
    func lifetime(_ now: Timestamp) throws {
        var hold = try LogHold(lifetime: Self.hour, decoding: held().encoded())
        #expect(hold.request(one, below: 50, at: Self.hour)?.below == 10)
        #expect(hold.review(at: now).map(\.below) == [50])
    }

    @Test("over the budget, the largest log is released and is not held again before the next backup")
    func budget() {
        var hold = held()
        #expect(hold.shrink(to: 10, sizes: [one: 3, two: 7]).isEmpty)
        #expect(hold.shrink(to: 9, sizes: [one: 3, two: 7]).map(\.group) == [two])
        #expect(hold.request(two, below: 60, at: Self.hour)?.below == 60)
        #expect(hold.request(one, below: 60, at: Self.hour) == nil)
    }

    @Test("a cut stops drops for a minute; a single backup holds until it expires, is too large, or a series begins")
    func single() throws {
        var hold = LogHold(lifetime: Self.hour)
        hold.beginCut(behind: [one: 10], at: Self.hour)
        var drops = [59_999, 60_000].map { (later: Timestamp) in hold.request(one, below: 50, at: Self.hour + later) }
        #expect(hold.held.first?.entries == 10..<50)
        hold.noteStored(.single)
        hold = try LogHold(lifetime: Self.hour, decoding: hold.encoded())
        drops.append(hold.request(one, below: 50, at: Self.hour))
        var (expired, shrunk) = (hold, hold)
        _ = shrunk.shrink(to: 0, sizes: [one: 1])
        backUp(&hold, .series, at: 70)
        drops += [expired.review(at: 2 * Self.hour).first, hold.review(at: Self.hour).first]
        drops.append(shrunk.request(one, below: 60, at: Self.hour))
        let floors: [LogIndex] = drops.map { $0?.below ?? 0 }
        #expect(floors == [0, 10, 10, 50, 50, 60])
    }

    @Test("a held drop does not reach the log that has replaced its own")
    func replaced() {
        var hold = held()
        hold.forget(one)
        #expect(hold.review(at: 0).map(\.group) == [two])
    }

    @Test("a full backup leaves out what was held at its cut, but nothing that was dropped after it")
    func trimmed() {
        var hold = held()
        hold.beginCut(behind: [one: 80], at: Self.hour)
        #expect(hold.request(one, below: 90, at: Self.hour) == nil)
        let files = [1, 26, 51].map { LogFile(kind: .segment, name: "a", bytes: 1, first: $0, last: $0 + 24) }
        var copy = Checkpoint.Group(group: one, incarnation: 0, first: 1, last: 75, termStarts: [], files: files)
        hold.trim(&copy)
        #expect(copy.first == 26 && copy.files.map(\.first) == [26, 51])
    }

    @Test("a release waits a minute for a cut, and ends only the holds that need an entry below it")
    func release() {
        var hold = held()
        hold.beginCut(behind: [one: 10], at: Self.hour)
        let answers: [Bool] = [
            hold.release(one, below: 12, at: Self.hour + 59_999), hold.release(one, below: 12, at: Self.hour + 60_000),
            hold.release(two, below: 11, at: Self.hour),
        ]
        let dropped = hold.review(at: 2 * Self.hour - 1).map(\.group)
        #expect(answers == [false, true, true] && dropped == [one])
    }
}
