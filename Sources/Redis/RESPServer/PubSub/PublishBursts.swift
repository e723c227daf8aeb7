import Primitives

/// Keeps the replies to a long pipeline of publishes together, as Redis does, although their partitions answer at
/// different times.
///
/// A client that refills its window would otherwise send ever smaller pieces, each of which costs log entries and syncs
/// of its own.
struct PublishBursts {
    private struct Burst {
        let requests: Range<UInt64>
        let deadline: Instant
        var unanswered: Int
    }

    static let shortest = 16
    /// A slow partition delays the replies before its own for no longer than this, plus a tick.
    static let patience = Interval.milliseconds(20)

    /// Oldest first. There are only a few.
    private var bursts: [Burst] = []
    /// Unanswered publishes of the current input that are in no burst yet.
    private var open: Range<UInt64> = 0..<0

    var isEmpty: Bool { bursts.isEmpty }

    mutating func add(_ request: UInt64, longest: Int, at now: Instant) {
        if open.upperBound != request || open.count >= longest { close(at: now) }
        open = (open.isEmpty ? request : open.lowerBound)..<(request + 1)
    }

    /// Call it at the end of each input.
    mutating func close(at now: Instant) {
        if open.count >= PublishBursts.shortest {
            bursts.append(Burst(requests: open, deadline: now + PublishBursts.patience, unanswered: open.count))
        }
        open = 0..<0
    }

    mutating func noteAnswer(to request: UInt64, isFailure: Bool) {
        for row in bursts.indices where bursts[row].requests.contains(request) {
            bursts[row].unanswered -= 1
            if isFailure || bursts[row].unanswered == 0 { bursts.remove(at: row) }
            return
        }
    }

    mutating func expire(at now: Instant) {
        while let first = bursts.first, first.deadline <= now { bursts.removeFirst() }
    }

    /// Whether the reply to the oldest request in flight has to wait.
    func holds(_ oldest: UInt64) -> Bool { bursts.first?.requests.contains(oldest) ?? false }
}
