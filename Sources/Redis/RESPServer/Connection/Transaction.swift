import Keys

/// A watched key, with its version at the time of WATCH.
struct WatchedKey {
    var partition: Int
    var slot: UInt32
    var watch: KeyBatch.Watch
}

/// What a connection keeps for its next EXEC: the keys of WATCH, and the commands since MULTI.
struct Transaction {
    struct Queued {
        var row: Int
        var arguments: [[UInt8]]
        /// True if a key partition executes it, false if the shard does.
        var isKeys: Bool
        /// What the key partition runs instead: the staged parts of a long command, whose `arguments` then omit the
        /// long ones, or a PUBLISH.
        var run: [[UInt8]]?
        /// The user whose rules were staged with `run`.
        var user: RedisUser?
        var route: ListenerRole.Route?
    }

    /// True between MULTI and EXEC.
    private(set) var isOpen = false
    private(set) var queue: [Queued] = []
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

    static func size(of arguments: [[UInt8]]) -> Int { arguments.reduce(0) { $0 + $1.count + 16 } }

    func isWatching(_ key: [UInt8], in database: Int) -> Bool { watchedKeys[database]?.contains(key) ?? false }

    mutating func watch(_ keys: [WatchedKey]) {
        watches += keys
        for key in keys { watchedKeys[key.watch.database, default: []].insert(key.watch.key) }
    }

    mutating func unwatch() { (watches, watchedKeys) = ([], [:]) }

    mutating func open() {
        assert(!isOpen && queue.isEmpty, "transactions are not nested")
        queue.reserveCapacity(4)
        isOpen = true
    }

    /// Records that a command was refused. Outside of a transaction, that has no consequences.
    mutating func refuse() { if isOpen { hasRefusal = true } }

    func hasCapacity(for size: Int, _ settings: RESPSettings) -> Bool {
        queue.count < settings.transactionCommands && bytes + size <= settings.transactionBytes
    }

    mutating func beginLongCommand() {
        hasRefusal = isRefused
        lacksLongCommand = true
    }

    mutating func add(_ command: Queued) {
        assert(isOpen, "commands are queued after MULTI")
        queue.append(command)
        bytes += Transaction.size(of: command.arguments)
        if command.run != nil { lacksLongCommand = false }
    }

    /// Ends the transaction and all watches, and returns them.
    @discardableResult
    mutating func take() -> Transaction {
        defer { self = Transaction() }
        return self
    }
}

/// An EXEC of a transaction with commands that the shard itself answers. The commands on keys are executed first, as a
/// whole. Then the shard's commands run in order, and the replies are put together in the order of the queue.
final class MixedTransaction {
    /// What the connection has to do next.
    enum Step {
        /// Write the reply to a command on keys.
        case reply([UInt8])
        case run(Transaction.Queued)
        /// Complete this EXEC.
        case finish(CurrentCommand)
    }

    private var queue: ArraySlice<Transaction.Queued>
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
    init(_ queue: [Transaction.Queued], keyReplies: [[UInt8]], exec: CurrentCommand) {
        self.queue = queue[...]
        self.keyReplies = keyReplies[...]
        self.exec = exec
    }

    /// The row of the next command if the shard runs it, and the shard's replies up to `mark` are within the limit.
    func nextRow(toRunAt mark: Int, within limit: Int) -> Int? {
        guard let command = queue.first, !command.isKeys, mark - keyBytes <= limit else { return nil }
        return command.row
    }

    /// Returns the next step, whose reply begins at `mark`.
    func next(mark: Int) -> Step {
        guard let command = queue.popFirst() else { return .finish(exec) }
        self.mark = mark
        guard command.isKeys else { return .run(command) }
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
