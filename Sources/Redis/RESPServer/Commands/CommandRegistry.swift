import Keys
import Primitives

/// All commands with their handlers. A command's index in the arrays is its row.
final class CommandRegistry: @unchecked Sendable {
    /// What is needed to dispatch a command. Unlike `Command`, it holds no strings and is cheap to copy.
    struct Row: Sendable {
        let arity: Int
        let flags: Command.Flags
        let use: RESPMetrics.Use
        private(set) var traits: Traits
        /// True if the argument after the name is always the only key.
        let hasOneKey: Bool
        /// From this feature level on, all calls are allowed.
        let level: UInt16
        /// Its work can grow with the data.
        let mayBeSlow: Bool
        /// Copies of the flags that every command is checked for. Testing `flags` here takes a generic call.
        let isBlocking: Bool
        let isReadOnly: Bool
        /// With at least this many arguments, the command may set a relative expiry.
        private let deadlineArguments: UInt8?

        func setsDeadline(argumentCount count: Int) -> Bool { deadlineArguments.map { count >= $0 } ?? false }

        /// Returns true if the command takes this number of arguments. The name counts as one.
        func accepts(argumentCount count: Int) -> Bool { arity >= 0 ? count == arity : count >= -arity }
    }

    struct Traits: OptionSet, Sendable {
        let rawValue: UInt16

        /// A key partition executes it.
        static let keys = Traits(rawValue: 1 << 0)
        /// Has subcommands.
        static let container = Traits(rawValue: 1 << 1)
        /// MULTI does not queue it.
        static let immediate = Traits(rawValue: 1 << 2)
        static let publish = Traits(rawValue: 1 << 3)
        /// A RESP2 subscriber may send it.
        static let subscriber = Traits(rawValue: 1 << 4)
        static let onSentinel = Traits(rawValue: 1 << 5)
        static let offSentinel = Traits(rawValue: 1 << 6)
        /// CLIENT PAUSE WRITE holds it back.
        static let pausedAsWrite = Traits(rawValue: 1 << 7)
        /// CLIENT PAUSE never holds it back.
        static let neverPaused = Traits(rawValue: 1 << 8)
        /// Blocks only with the option BLOCK.
        static let stream = Traits(rawValue: 1 << 9)
        /// Concerns shard channels.
        static let sharded = Traits(rawValue: 1 << 10)
        /// Nodes that run an older version may not know the command or some of its arguments.
        static let leveled = Traits(rawValue: 1 << 11)
        /// Names no keys, because it concerns all of them.
        static let everywhere = Traits(rawValue: 1 << 12)
        /// Runs a script, whose calls are limited by the user's rules.
        static let script = Traits(rawValue: 1 << 14)
        /// `CommandAudit` may record it, whatever its keys are.
        static let audited = Traits(rawValue: 1 << 15)
        /// May change the replicated state, and therefore goes through the log.
        static let logged = Traits(rawValue: 1 << 13)
    }

    /// A command with subcommands is followed by those subcommands that key partitions execute.
    let commands: [Command]
    /// Never freed, so that a connection can use them without counting references.
    let rows: UnsafeBufferPointer<Row>
    /// The commands and categories that ACL rules can refer to.
    let catalog: CommandCatalog
    /// The number of each row in the catalog.
    private let numbers: [Int]
    private let names: NameTable
    /// Nil if a key partition executes the command.
    let handlers: [ServerCommand.Handler?]
    /// For each command's row, the rows of those subcommands that have one.
    private let subrows: [Int: Range<Int>]

    static let all = CommandRegistry()

    private init() {
        var records: [(command: Command, own: ServerCommand?)] = Command.onKeys.map { ($0, nil) }
        let single = (ServerCommands.single + ServerCommands.containers).sorted { $0.command.name < $1.command.name }
        for own in single + [ServerCommands.sentinel] {
            if let shared = records.firstIndex(where: { $0.command.name == own.command.name }) {
                precondition(records[shared].own == nil, "\(own.command.name) is registered twice")
                records[shared] = (records[shared].command.joined(with: own.command), own)
            } else {
                records.append((own.command, own))
            }
        }
        var commands: [Command] = []
        var rows: ContiguousArray<Row> = []
        var handlers: [ServerCommand.Handler?] = []
        var subrows: [Int: Range<Int>] = [:]
        var names = NameTable()
        for (command, own) in records {
            names.add(Array(command.name.utf8), as: commands.count)
            let container = commands.count
            commands.append(command)
            rows.append(Row(command, own))
            handlers.append(own?.run)
            for subcommand in command.subcommands where subcommand.isOnKeys {
                commands.append(subcommand)
                rows.append(Row(subcommand, nil))
                handlers.append(nil)
            }
            if commands.count > container + 1 { subrows[container] = container + 1..<commands.count }
        }
        self.commands = commands
        self.names = names
        let kept = UnsafeMutableBufferPointer<Row>.allocate(capacity: rows.count)
        _ = kept.initialize(fromContentsOf: rows)
        self.rows = UnsafeBufferPointer(kept)
        self.handlers = handlers
        self.subrows = subrows
        // Rules may name commands that only Redis has, such as `-debug`.
        let catalog = CommandCatalog(
            commands.filter { !$0.name.contains("|") },
            others: ServerCommands.refused.keys.sorted()
        )
        self.catalog = catalog
        numbers = commands.map { catalog.number(of: $0.name) ?? 0 }
    }

    /// Returns the command or subcommand that ACL rules apply to, and its number in the catalog.
    func aclSubject(_ row: Int, _ subcommand: @autoclosure () -> [UInt8]) -> (command: Command, number: Int) {
        let command = commands[row]
        guard !command.subcommands.isEmpty, let found = command.subcommand(subcommand()),
            let number = catalog.number(of: found.name)
        else { return (command, numbers[row]) }
        return (found, number)
    }

    /// Returns the row whose flags and handler apply: the subcommand's if it has one, and otherwise the command's.
    func effective(_ row: Int, _ subcommand: @autoclosure () -> [UInt8]?) -> Int {
        guard let rows = subrows[row], let word = subcommand(), let name = commands[row].subcommand(word)?.name else {
            return row
        }
        return rows.first { commands[$0].name == name } ?? row
    }

    /// Returns the row of the command that has this subcommand, or the same row if it is a command's.
    func container(of row: Int) -> Int { subrows.first { $0.value.contains(row) }?.key ?? row }

    /// Returns true if the row is a command's and not a subcommand's.
    func isCommand(_ row: Int) -> Bool { !commands[row].name.contains("|") }

    /// Returns the row of a command. The case of the name does not matter.
    func find(_ name: UnsafeRawBufferPointer) -> Int? { names.find(name) }
}

extension CommandRegistry.Row {
    fileprivate init(_ command: Command, _ own: ServerCommand?) {
        arity = command.arity
        flags = command.flags
        isBlocking = command.flags.contains(.blocking)
        isReadOnly = command.flags.contains(.readonly)
        mayBeSlow = KeyBatch.mayBeSlow(command: command.name)
        deadlineArguments =
            switch command.name {
            case "set": 5
            case "setex", "psetex", "getex", "expire", "pexpire", "hexpire", "hpexpire", "restore", "restore-asking": 3
            case "msetex", "hsetex", "hgetex", "increx": 4
            default: nil
            }
        use =
            switch command.group {
            case .pubsub: .pubsub
            case .connection, .server, .cluster, .sentinel, .scripting: .other
            default: .cache
            }
        hasOneKey = command.hasOneKey
        level = command.hasLeveledArguments ? .max : command.level
        traits = own?.traits ?? .keys
        if !command.subcommands.isEmpty { traits.insert(.container) }
        if own == nil, command.keys.isEmpty, command.subcommands.isEmpty,
            !command.name.contains("|") || command.group == .scripting
        {
            traits.insert(.everywhere)
        }
        if command.isLogged { traits.insert(.logged) }
        if CommandAudit.administrative[String(command.name.prefix { $0 != "|" })] != nil { traits.insert(.audited) }
        if command.group != .sentinel { traits.insert(.offSentinel) }
        if command.isLogged || traits.contains(.publish) { traits.insert(.pausedAsWrite) }
        if command.group == .stream { traits.insert(.stream) }
        if command.group == .scripting, command.subcommands.isEmpty, !command.name.contains("|") {
            traits.insert(.script)
        }
        if command.level > FeatureLevel.initial || command.hasLeveledArguments { traits.insert(.leveled) }
    }
}
