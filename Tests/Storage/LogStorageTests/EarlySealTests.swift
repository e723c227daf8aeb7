import Locks
import LogFormat
import LogStorage
import Primitives
import TestKit
import Testing

@Suite("Sealing write-ahead files to free memory", .timeLimit(.minutes(5)))
struct EarlySealTests {
    @Test("the next file is sealed after a rest of three times the last flush")
    func pacing() {
        var pacer = SealPacer()
        func seals(at time: UInt64, isOver: Bool = true, isFlushing: Bool = false) -> Bool {
            pacer.shouldSeal(isOverTarget: isOver, isFlushing: isFlushing, at: Instant.zero + .milliseconds(time))
        }
        #expect(!seals(at: 0, isOver: false))
        #expect(seals(at: 1000))
        #expect(!seals(at: 1200, isFlushing: true))
        #expect(!seals(at: 1799))
        #expect(seals(at: 1800))
        #expect(!seals(at: 1801), "a failed attempt is not repeated at once")
        #expect(!seals(at: 5000, isFlushing: true))
        #expect(seals(at: 5001), "the flush of a full file earns no rest")
        #expect(!seals(at: 5100) && seals(at: 5101), "the shortest rest")
        #expect(!seals(at: 20_000, isFlushing: true))
        #expect(!seals(at: 29_999) && seals(at: 30_000), "the longest rest")
    }

    @Test("synced entries above the target move to segments long before their file is full")
    func flushes() async throws {
        let directory = try TemporaryDirectory()
        var settings = LogSettings()
        settings.walFileSize = 1 << 20
        settings.walMemoryTarget = 32 << 10
        let (store, _) = try LogStore.open(disk: PosixDisk(), directory: directory.path, settings: settings, seed: 1)
        let flush = Countdown(1)
        let writer = LogWriter(
            store: store,
            onFlush: { groups in
                #expect(groups.map(\.upTo) == [300])
                flush.done(.success(()))
            },
            onFailure: { Issue.record("\($0)") }
        )
        defer { withExtendedLifetime(directory) { writer.stop() } }
        let entries = (1...300).map { Entry(term: 1, index: $0, data: [1, 2, 3]) }
        for part in [entries[..<100], entries[100...]] {
            let item = LogItem(group: group(1), hardState: nil, entries: Array(part))
            try await WriterTests.answer { writer.submit([item], sync: .always, completion: $0) }
        }
        try await flush.wait()
        let read = try await WriterTests.answer {
            writer.read(group: group(1), from: 1, upTo: 300, maxBytes: .max, completion: $0)
        }
        #expect(read == entries)
    }
}
