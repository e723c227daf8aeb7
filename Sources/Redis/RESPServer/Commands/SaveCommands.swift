import Primitives
import RESP

/// SAVE, BGSAVE, BGREWRITEAOF and LASTSAVE. A save snapshots this node's replicas of the key partitions, after which
/// the earlier log is no longer needed. Unlike Redis, Vencejo does not distinguish RDB from AOF files.
extension CommandContext {
    func save() { save(waitsForEnd: true) { $0.reply.ok() } }

    func backgroundSave(_ arguments: [[UInt8]]) {
        if arguments.count > 2 || arguments.count == 2 && word(arguments[1]) != "schedule" {
            return fail("ERR syntax error")
        }
        save(waitsForEnd: false) { $0.reply.simple("Background saving started") }
    }

    func backgroundRewrite() {
        save(waitsForEnd: false) { $0.reply.simple("Background append only file rewriting started") }
    }

    func lastSave() { reply.integer(shard.node.actions.persistence().lastSave / 1000) }

    private func save(waitsForEnd: Bool, _ answer: @escaping (CommandContext) -> Void) {
        guard shard.node.actions.persistence().savingFor == nil else {
            return fail("ERR Background save already in progress")
        }
        saveKeys(waitsForEnd: waitsForEnd) { outcome in
            switch outcome {
            case .done: answer(self)
            case .failed: self.fail("ERR the keys could not be saved: see the node's log")
            case .nothingHere: self.fail("ERR this node has no replica of the keys to save: use a node that has one")
            }
            self.completeCommand()
        }
    }

    /// `INFO persistence`, of this node.
    var persistenceRows: [(String, String)] {
        let state = shard.node.actions.persistence()
        func seconds(_ time: UInt64?) -> String { time.map { String($0 / 1000) } ?? "-1" }
        let isSaving = state.savingFor == nil ? "0" : "1"
        let status = state.isLastSaveGood ? "ok" : "err"
        return [
            ("loading", "0"), ("async_loading", "0"), ("rdb_changes_since_last_save", String(state.changes)),
            ("rdb_bgsave_in_progress", isSaving), ("rdb_last_save_time", String(state.lastSave / 1000)),
            ("rdb_last_bgsave_status", status), ("rdb_last_bgsave_time_sec", seconds(state.lastDuration)),
            ("rdb_current_bgsave_time_sec", seconds(state.savingFor)), ("rdb_saves", String(state.saves)),
            ("aof_enabled", "1"), ("aof_rewrite_in_progress", isSaving), ("aof_rewrite_scheduled", "0"),
            ("aof_last_rewrite_time_sec", seconds(state.lastDuration)),
            ("aof_current_rewrite_time_sec", seconds(state.savingFor)), ("aof_last_bgrewrite_status", status),
            ("aof_last_write_status", state.isLogWritten ? "ok" : "err"),
        ]
    }
}
