import Broker

/// The stored record of a data directory, and the facts that a real node would read from its file system and kernel.
/// Faults change the facts; `DirectoryVerdict` draws the conclusions, as it does in production.
struct SimulatedDirectory {
    private var record: DirectoryRecord?
    private var facts = DirectoryFacts(lock: FileBirth(inode: 1, time: 1), boot: [])

    var doubt: LogDoubt { record?.doubt ?? LogDoubt.none }
    var isOverwritten: Bool { facts.isSealBroken }

    // MARK: Faults

    mutating func overwriteFiles() { facts.isSealBroken = true }

    mutating func copyElsewhere() { facts.lock.time += 1 }

    /// Changes the boot ID. Simulated power cuts keep it, so that the node starts without waiting for its peers.
    mutating func reboot() { facts.boot.append(1) }

    // MARK: The node's actions

    mutating func open(hasLogHoles: Bool) -> DirectoryVerdict {
        facts.hasLogHoles = hasLogHoles
        let verdict = DirectoryVerdict(stored: record, facts: facts)
        if !verdict.isUndecided { record = verdict.record }
        return verdict
    }

    mutating func distrust() { record?.distrust() }

    mutating func adopt() {
        facts.isSealBroken = false
        record?.adopt(lock: facts.lock)
    }

    mutating func endDoubt() { record?.endDoubt() }
}
