import AdminClient
import Backup
import BackupEngine
import CommandKit
import EventLoops
import Import
import Primitives
import RESP
import Rooms

/// Compares a restored node with the logs of the backup that it comes from, and times reads there.
struct RestoreDrill {
    struct Outcome {
        /// Empty if nothing differs.
        var differences: [String] = []
        var roomReads = Reads()
        var keyReads = Reads()
    }

    /// The latencies of sequential reads.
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
    let contents: NodeRestore.Contents

    func run() async throws -> Outcome {
        var outcome = Outcome()
        let keys: Int
        (keys, outcome.keyReads) = try await RestoreDrill.keys(node)
        let found = try await node.admin.post(
            "/backup/inventory?horizon=\(contents.inventory.horizon)",
            timeout: .seconds(600)
        )
        outcome.differences = try StateInventory(decoding: found).differences(from: contents.inventory)
        outcome.differences += contents.incomplete.map { "the log of \($0) lacks messages that its rooms retain" }
        // Some may have expired since.
        if keys < contents.inventory[.keys].count || keys > contents.keys {
            outcome.differences.append("clients find \(keys) keys, the backup has \(contents.keys)")
        }
        let rooms = AdminRooms([node.admin])
        let step = max(1, contents.rooms.count / RestoreDrill.samples)
        for (name, head) in stride(from: 0, to: contents.rooms.count, by: step).map({ contents.rooms[$0] }) {
            let asked = MonotonicClock.now()
            do {
                let page = try await rooms.call(.history(name, after: max(head.next, 2) - 2, limit: 1))
                outcome.roomReads.times.append(MonotonicClock.now() - asked)
                // Its last message may have expired.
                if page.top != head.next - 1 || page.publications.contains(where: { $0.offset != page.top }) {
                    outcome.differences.append("\(name) does not end with message \(head.next - 1), as in the backup")
                }
            } catch is RoomRefusal {
                // Its namespace has become best-effort, so clients cannot read it either.
            }
        }
        return outcome
    }

    /// Counts the keys, and reads some of them.
    private static func keys(_ node: RestoredNode) async throws -> (Int, Reads) {
        try await withCheckedThrowingContinuation { continuation in
            BackgroundThread.detach {
                do throws(ImportSocketError) {
                    let client = try BlockingRedisClient(node.redis)
                    var (count, reads) = (0, Reads())
                    for database in 0..<16 {
                        _ = try client.ask("SELECT", "\(database)")
                        let size = Int(try client.ask("DBSIZE").number ?? 0)
                        count += size
                        for _ in 0..<min(size, samples - reads.times.count) {
                            guard let key = try client.ask("RANDOMKEY").bytes else { break }
                            let asked = MonotonicClock.now()
                            // The one command that reads a value of any type.
                            _ = try client.ask([[Array("DUMP".utf8), key]])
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
