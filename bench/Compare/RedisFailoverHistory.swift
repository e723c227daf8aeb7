import HistoryChecker

/// Prepares the history of a failover of Redis for the checker.
///
/// After the failover, each room has a new epoch. Messages that have survived keep their offsets, so that both epochs
/// can be checked as one: what was acknowledged in the old one must be at the same offset in the new one.
///
/// Redis shows messages to readers before a replica has them. Example: subscribers have seen message 7 at offset 51,
/// the replica that takes over ends at 50, and message 9 gets offset 51. Message 7 was never acknowledged, so its
/// publisher sends it again. The subscriber is told that it has seen a lost message, and reads the room again.
enum RedisFailoverHistory {
    /// Merges all epochs into one. Returns the number of receipts that Redis has taken back, which are removed.
    static func join(_ history: inout History, _ logs: inout FinalLogs) -> Int {
        var final: [UInt32: (log: ReplicaLog, messages: [UInt64: UInt64])] = [:]
        for log in logs.logs where final[log.room] == nil {
            let messages = log.entries.map { ($0.offset, $0.message) }
            final[log.room] = (log, Dictionary(messages) { first, _ in first })
        }
        let received = history.records.count
        history.records.removeAll { record in
            guard record.kind == .receive, let (log, messages) = final[record.room], record.epoch != log.epoch else {
                return false
            }
            return record.offset > log.floor && messages[record.offset] != record.message
        }
        for row in history.records.indices { history.records[row].epoch = min(history.records[row].epoch, 1) }
        for row in logs.logs.indices { logs.logs[row].epoch = min(logs.logs[row].epoch, 1) }
        return received - history.records.count
    }
}
