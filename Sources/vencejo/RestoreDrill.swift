import EventLoops
import Node
import Primitives
import RESP
import Rooms
import VencejoClient

/// Compares a restored node with the logs of the backup that it comes from, and times reads there.
struct RestoreDrill {
    struct Outcome {
        /// Empty if nothing differs.
        var differences: [String] = []
        var roomReads = Reads()
        var keyReads = Reads()
    }

    /// How long reads took, one after the other.
    struct Reads: Sendable, CustomStringConvertible {
        var times: [Interval] = []

        /// In milliseconds. 0 if there was nothing to read.
        var median: Double { Reads.milliseconds(times.isEmpty ? .zero : times.sorted()[times.count / 2]) }
        var longest: Double { Reads.milliseconds(times.max() ?? .zero) }

        var description: String {
            times.isEmpty ? "none" : "\(times.count), median \(median) ms, longest \(longest) ms"
        }

        private static func milliseconds(_ time: Interval) -> Double { Double(time.nanoseconds / 10_000) / 100 }
    }

    private static let samples = 100

    let node: RestoredNode

    func run() async throws -> Outcome {
        let stock = node.report.stock
        var outcome = Outcome()
        let keys: Int
        (keys, outcome.keyReads) = try await RestoreDrill.keys(node)
        // Some may have expired since.
        if !(stock.keys - stock.expiringKeys...stock.keys ~= keys) {
            outcome.differences.append("\(keys) keys, the backup has \(stock.keys)")
        }
        let client = try await node.connect()
        defer { Task { await client.close() } }
        let rooms = stock.rooms.filter { !$0.name.isHidden }
        let step = max(1, rooms.count / RestoreDrill.samples)
        for (name, head) in stride(from: 0, to: rooms.count, by: step).map({ rooms[$0] }) {
            let asked = MonotonicClock.now()
            let page = try await client.history("\(name)", limit: 1, reverse: true)
            outcome.roomReads.times.append(MonotonicClock.now() - asked)
            guard page.top.offset == head.next - 1 else {
                outcome.differences.append("\(name) ends at \(page.top.offset), the backup at \(head.next - 1)")
                continue
            }
            // Messages expire, too; but the newest one, if there is one, is the room's last.
            if let last = page.messages.first, last.offset != head.next - 1 {
                outcome.differences.append("\(name) has lost its message \(head.next - 1)")
            }
        }
        return outcome
    }

    /// Counts the keys, and reads some of them.
    private static func keys(_ node: RestoredNode) async throws -> (Int, Reads) {
        try await withCheckedThrowingContinuation { continuation in
            BackgroundThread.detach {
                do throws(ImportSocketError) {
                    let questions = try RedisQuestions(node.redis)
                    var (count, reads) = (0, Reads())
                    for database in 0..<16 {
                        _ = try questions.ask("SELECT", "\(database)")
                        let size = Int(try questions.ask("DBSIZE").number ?? 0)
                        count += size
                        for _ in 0..<min(size, samples - reads.times.count) {
                            guard let key = try questions.ask("RANDOMKEY").bytes else { break }
                            let asked = MonotonicClock.now()
                            // The one command that reads a value of any type.
                            _ = try questions.ask([[Array("DUMP".utf8), key]])
                            reads.times.append(MonotonicClock.now() - asked)
                        }
                    }
                    continuation.resume(returning: (count, reads))
                } catch {
                    continuation.resume(throwing: BackupFailure(error.description))
                }
            }
        }
    }
}
