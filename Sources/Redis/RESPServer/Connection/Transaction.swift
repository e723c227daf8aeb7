import Keys

/// A watched key, with its version at the time of WATCH.
struct WatchedKey {
    var partition: Int
    var slot: UInt32
    var watch: KeyBatch.Watch
}

/// What a connection keeps for its next EXEC: the keys of WATCH, and the commands since MULTI.
struct Transaction {
    /// True between MULTI and EXEC.
    private(set) var isOpen = false
    /// Between transactions, the last one's if it was small, so that the next one can use its memory.
    private(set) var queue = TransactionQueue()
    /// The size of the queue.
    private(set) var bytes = 0
    private(set) var watches: [WatchedKey] = []
    /// The keys in `watches`, by database.
    private var watchedKeys: [Int: Set<[UInt8]>] = [:]
    private var hasRefusal = false
    /// True from the first part of a long command until it is queued, which never happens if a part is refused.
    private var lacksLongCommand = false

    /// True if a command was refused. EXEC then executes nothing.
    var isRefused: Bool { hasRefusal || lacksLongCommand }

    static func size(bytes: Int, arguments: Int) -> Int { bytes + 16 * arguments }

    func isWatching(_ key: [UInt8], in database: Int) -> Bool { watchedKeys[database]?.contains(key) ?? false }

    mutating func watch(_ keys: [WatchedKey]) {
        watches += keys
        for key in keys { watchedKeys[key.watch.database, default: []].insert(key.watch.key) }
    }

    mutating func unwatch() { (watches, watchedKeys) = ([], [:]) }

    mutating func open() {
        assert(!isOpen, "transactions are not nested")
        queue.removeAll()
        isOpen = true
    }

    /// Records that a command was refused. Outside of a transaction, that has no consequences.
    mutating func refuse() { if isOpen { hasRefusal = true } }

    /// The limits are those of `RESPSettings`.
    @inline(__always)
    func hasCapacity(for size: Int, commands: Int, bytes limit: Int) -> Bool {
        queue.count < commands && bytes + size <= limit
    }

    mutating func beginLongCommand() {
        hasRefusal = isRefused
        lacksLongCommand = true
    }

    mutating func add(_ command: ParsedCommand, isKeys: Bool, size: Int) {
        assert(isOpen, "commands are queued after MULTI")
        queue.add(command, isKeys: isKeys)
        bytes += size
    }

    /// See `TransactionQueue.add`.
    mutating func addLong(_ row: Int, _ arguments: [[UInt8]], _ substitute: TransactionQueue.Substitute) {
        assert(isOpen, "commands are queued after MULTI")
        queue.add(row, arguments, substitute)
        bytes += Transaction.size(bytes: arguments.reduce(0) { $0 + $1.count }, arguments: arguments.count)
        lacksLongCommand = false
    }

    /// Ends the transaction and all watches.
    mutating func end() {
        (isOpen, bytes, hasRefusal, lacksLongCommand) = (false, 0, false, false)
        if !queue.isSmall { queue = TransactionQueue() }
        if !watches.isEmpty { unwatch() }
    }
}

/// An EXEC of a transaction with commands that the shard itself answers. The commands on keys are executed first, as a
/// whole. Then the shard's commands run in order, and the replies are put together in the order of the queue.
final class MixedTransaction {
    /// What the connection has to do next.
    enum Step {
        /// Write the reply to a command on keys.
        case reply([UInt8])
        case run(row: Int, arguments: [[UInt8]])
        /// Complete this EXEC.
        case finish(CurrentCommand)
    }

    private let queue: TransactionQueue
    private var nextIndex = 0
    private var keyReplies: ArraySlice<[UInt8]>
    private let exec: CurrentCommand
    private var isAdvancing = false
    /// The offset of the current command's reply within the reply to EXEC.
    private(set) var mark = 0
    /// The bytes of the replies to commands on keys so far, which their owner has limited.
    private var keyBytes = 0
    /// The bytes of the other replies before the current command.
    var ownBytes: Int { mark - keyBytes }

    /// `keyReplies` are the replies to the commands on keys, in order.
    init(_ queue: TransactionQueue, keyReplies: [[UInt8]], exec: CurrentCommand) {
        self.queue = queue
        self.keyReplies = keyReplies[...]
        self.exec = exec
    }

    /// The row of the next command if the shard runs it, and the shard's replies up to `mark` are within the limit.
    func nextRow(toRunAt mark: Int, within limit: Int) -> Int? {
        guard nextIndex < queue.count, !queue.commands[nextIndex].isKeys, mark - keyBytes <= limit else { return nil }
        return queue.commands[nextIndex].row
    }

    /// Returns the next step, whose reply begins at `mark`.
    func next(mark: Int) -> Step {
        guard nextIndex < queue.count else { return .finish(exec) }
        let (index, command) = (nextIndex, queue.commands[nextIndex])
        (self.mark, nextIndex) = (mark, index + 1)
        guard command.isKeys else { return .run(row: command.row, arguments: queue.arguments(at: index)) }
        let reply = keyReplies.removeFirst()
        keyBytes += reply.count
        return .reply(reply)
    }

    /// Calls `takeSteps` unless it is already running. A command that completes synchronously re-enters this method,
    /// and 100,000 of them would overflow the stack.
    func advance(_ takeSteps: () -> Void) {
        guard !isAdvancing else { return }
        isAdvancing = true
        takeSteps()
        isAdvancing = false
    }
}
