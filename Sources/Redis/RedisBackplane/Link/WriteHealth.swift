import Primitives
import RESP

/// Tracks why a reachable Redis cannot store guaranteed messages, from failed publishes and from periodic checks.
struct WriteHealth {
    private static let lastingErrors = [
        "OOM", "MISCONF", "NOREPLICAS", "NOPERM", "WRONGTYPE", "MOVED", "ERR unknown command",
    ]

    private var lastFailure: (reason: String, at: Instant)?
    private var writeError: String?
    private var replicaShortage: String?
    private var isTooOld = false
    private var topologyProblem: String?

    /// Whether retrying within a request's timeout is unlikely to help.
    static func isLasting(_ error: String) -> Bool { lastingErrors.contains { error.hasPrefix($0) } }

    /// The wrong kind of server only reports syntax errors or redirects, so this replaces them.
    var setupProblem: String? { topologyProblem ?? (isTooOld ? "stored rooms need Redis 7.0 or newer" : nil) }

    mutating func onTopology(problem: String?) { topologyProblem = problem }

    /// A failed publish is forgotten after a minute: an unhealthy node may get no more traffic, and would otherwise
    /// never become healthy again.
    func problem(at now: Instant) -> String? {
        if let known = setupProblem ?? writeError ?? replicaShortage { return known }
        return lastFailure.flatMap { now - $0.at < .seconds(60) ? $0.reason : nil }
    }

    mutating func onStored() { (lastFailure, writeError, replicaShortage) = (nil, nil, nil) }

    mutating func onFailure(_ reason: String, at now: Instant) { lastFailure = (reason, now) }

    /// Takes the replies to a SET, and to a PEXPIRE with one of the options that Redis 7.0 introduced.
    mutating func onCheck(write: RESPValue, conditionalExpiry: RESPValue) {
        // A user who may not write this key may still write to streams.
        writeError = write.errorText.flatMap { Self.isLasting($0) && !$0.hasPrefix("NOPERM") ? $0 : nil }
        isTooOld = conditionalExpiry.errorText?.hasPrefix("ERR wrong number of arguments") == true
    }

    mutating func onReplicas(connected: Int, needed: Int) {
        replicaShortage =
            connected < needed ? "redis.wait_replicas is \(needed), but \(connected) replicas are connected" : nil
    }
}
