import Keys
import Primitives

/// The commands since MULTI. Their arguments are kept as a batch needs them, and are only decoded for the few commands
/// that the shard has to look into.
struct TransactionQueue {
    struct Command {
        let row: Int
        /// True if a key partition executes it, false if the shard does.
        var isKeys: Bool
        let argumentCount: Int
        fileprivate let range: Range<Int>
    }

    /// What a key partition runs instead of a command: the parts of a long one, or a PUBLISH.
    struct Substitute {
        let arguments: [[UInt8]]
        /// For a long command: the user whose rules were staged with it, and where its parts are.
        var staged: (user: RedisUser, route: ListenerRole.Route)?
    }

    private(set) var commands: [Command] = []
    /// By the index of the command.
    private(set) var substitutes: [Int: Substitute] = [:]
    private var bytes = OutputBuffer()

    var count: Int { commands.count }

    mutating func add(_ command: ParsedCommand, isKeys: Bool) {
        let start: Int = bytes.count
        EncodedArguments.append(command.ranges, of: command.input, to: &bytes)
        let range: Range<Int> = start..<bytes.count
        commands.append(Command(row: command.row, isKeys: isKeys, argumentCount: command.ranges.count, range: range))
    }

    /// Adds a long command, whose `arguments` omit the long ones.
    mutating func add(_ row: Int, _ arguments: [[UInt8]], _ substitute: Substitute) {
        let start: Int = bytes.count
        bytes.append(EncodedArguments(arguments).bytes)
        commands.append(Command(row: row, isKeys: true, argumentCount: arguments.count, range: start..<bytes.count))
        substitutes[count - 1] = substitute
    }

    /// Leaves a command of the shard to the key partition.
    mutating func substitute(_ arguments: [[UInt8]], at index: Int) {
        commands[index].isKeys = true
        substitutes[index] = Substitute(arguments: arguments)
    }

    func substitute(at index: Int) -> Substitute? { substitutes.isEmpty ? nil : substitutes[index] }

    /// Lends the encoded arguments of a command.
    func withBytes<R>(at index: Int, _ body: (UnsafeRawBufferPointer) -> R) -> R {
        let range: Range<Int> = commands[index].range
        return bytes.withUnsafeBytes { body(UnsafeRawBufferPointer(rebasing: $0[range])) }
    }

    func arguments(at index: Int) -> [[UInt8]] { withBytes(at: index, EncodedArguments.decode) }

    /// True if its memory is worth keeping for the next transaction.
    var isSmall: Bool { bytes.capacity <= 1024 && commands.capacity <= 32 && substitutes.isEmpty }

    mutating func removeAll() {
        assert(substitutes.isEmpty, "only a small queue is used again")
        commands.clear()
        bytes.truncate(to: 0)
    }
}
