/// Judges the measurements of `bench overload`.
struct OverloadVerdict {
    /// The flood's rate as a multiple of the capacity, and the share of it that the cluster accepted.
    var factor: Double
    var acceptedShare: Double
    /// In milliseconds, during the flood.
    var criticalP99: Double
    /// The same without priorities. Infinite if alerts were lost there.
    var unprotectedP99: Double
    var criticalLost: Int
    /// Missing deliveries of stored low-priority messages. Negative if there were too many.
    var undelivered: Int
    /// False if the wait for the last replies and deliveries timed out.
    var isSettled: Bool
    var failures: Int
    /// Seconds from the end of the flood until all publishers could resume. Nil after a timeout.
    var recovery: Double?
    var afterRecovery: Flood.Tally
    var limits: (criticalP99: Double, recovery: Double)

    var goals: [Goal] {
        let answered = afterRecovery.rejected + afterRecovery.accepted
        return [
            goal(
                "critical p99 during the flood, ms",
                criticalP99,
                atMost: limits.criticalP99,
                remarks: max(criticalP99, unprotectedP99) <= limits.criticalP99
                    ? "also met without priorities: raise --factor or --fan-out to compare" : ""
            ),
            goal("critical deliveries lost or repeated", Double(criticalLost), atMost: 0),
            goal(
                "stored low-priority deliveries lost or repeated",
                Double(abs(undelivered)),
                atMost: 0,
                remarks: !isSettled && undelivered != 0
                    ? "may include deliveries still in flight: raise --patience to rule them out" : ""
            ),
            goal("disconnects and other errors", Double(failures), atMost: 0),
            goal(
                "seconds until all publishers may resume",
                recovery,
                atMost: limits.recovery,
                remarks: recovery == nil ? "timed out: raise --patience to measure it" : ""
            ),
            goal(
                "publishes rejected after that, %",
                answered > 0 ? 100 * Double(afterRecovery.rejected) / Double(answered) : nil,
                atMost: 1,
                remarks: recovery == nil ? "includes late replies to the flood" : ""
            ),
        ]
    }

    var breaches: [String] {
        let missed = goals.filter { $0.isMet != true }.map { "target missed: \($0.name)" }
        // Rejections prove nothing: a busy machine causes them too, and a short flood may only be queued.
        guard factor <= 1 || acceptedShare > 0.9 else { return missed }
        return missed + ["inconclusive: the flood did not overload the cluster, so raise --factor"]
    }

    private func goal(_ name: String, _ value: Double?, atMost limit: Double, remarks: String = "") -> Goal {
        Goal(
            name: name,
            required: "at most \(format(limit))",
            limit: limit,
            isMinimum: false,
            measured: value,
            remarks: remarks
        )
    }
}
