import Primitives
import RESP

extension Command {
    /// The commands on keys, by the file that contains them. They are rebuilt on each access, because the registries
    /// keep only what they need of them.
    package static var onKeys: [Command] {
        [
            StringCommands.commands, GenericCommands.commands, BitmapCommands.commands, ListCommands.commands,
            HashCommands.commands, HashCommands.expiryCommands, SetCommands.commands, SortedSetCommands.commands,
            StreamCommands.commands, HyperLogLogCommands.commands, GeoCommands.commands, ScriptCommands.commands,
            FunctionCommands.commands, ConditionalCommands.commands, FieldCommands.commands,
            StreamDeletionCommands.commands, StreamReleaseCommands.commands,
        ].flatMap { $0 }
    }
}

/// The commands on keys that this version knows, with their code, by name.
///
/// Members of a cluster may run versions that know different commands. Every command, option or encoding that is newer
/// than version 0.1.0 has a feature level. It works as soon as the log says that all replicas have reached this level
/// (`Keyspace.level`). Until then, a newer version answers like the older ones and changes nothing.
package final class KeyCommands: Sendable {
    struct Row {
        /// In lower case.
        let name: [UInt8]
        let run: Handler
        let level: UInt16
        /// Refused when out of memory.
        let takesMemory: Bool
        let replyKind: ReplyKind
        let arity: Int
        let flags: Command.Flags
        /// True if the flags and the number of arguments depend on the subcommand.
        let isContainer: Bool
        let effort: CommandEffort?
        let hasOneKey: Bool
    }

    package static let all = KeyCommands(Command.onKeys, newestLevel: FeatureLevel.newest)

    /// The newest feature level whose rules this version can follow. A log that needs a newer one stops the process.
    ///
    /// - 1: the commands of version 0.1.0.
    /// - 2: Lua scripts and functions, HyperLogLogs, the geo commands, the LFU policies, and fields of hashes that
    ///   expire. RESTORE reads values of Redis 7.4, and those that Redis wrote before version 7. A client that waits at
    ///   a stream gets NOGROUP when the stream is deleted. Cursors in the log are short.
    /// - 3: Scripts can call CLUSTER KEYSLOT, SLOWLOG and WAIT, tell monitors what they call, and keep to the sizes
    ///   that channels take. XCLAIM counts entries as Redis's replicas have to.
    /// - 4: A node of a stream has 4,096 entries at most, whatever the configuration says. The commands and options of
    ///   Redis 8 and Valkey 9, and the globals `server` and `os` of scripts.
    /// - 5: Messages to stored rooms stay in a forwarding queue until the rooms have them.
    package let newestLevel: UInt16
    let rows: ContiguousArray<Row>
    /// The records of the first rows. Hidden commands, which have none, come last.
    let records: [Command]
    private let names: NameTable

    package init(_ commands: [Command], newestLevel: UInt16) {
        var rows: ContiguousArray<Row> = []
        for command in commands {
            precondition(command.level <= newestLevel, "\(command.name) needs level \(command.level)")
            rows.append(
                Row(
                    name: Array(command.name.utf8),
                    run: KeyCommands.handler(of: command),
                    level: command.level,
                    takesMemory: command.flags.contains(.denyoom),
                    replyKind: ReplyKind(command: command.name, isReadOnly: command.flags.contains(.readonly)),
                    arity: command.arity,
                    flags: command.flags,
                    isContainer: !command.subcommands.isEmpty,
                    effort: CommandEffort(of: command.name),
                    hasOneKey: command.hasOneKey
                )
            )
        }
        for (name, run) in HiddenCommands.handlers {
            rows.append(
                Row(
                    name: Array(name.utf8),
                    run: run,
                    level: HiddenCommands.levels[name] ?? FeatureLevel.initial,
                    takesMemory: false,
                    replyKind: ReplyKind(command: name, isReadOnly: false),
                    arity: -1,
                    flags: [],
                    isContainer: false,
                    effort: CommandEffort(of: name),
                    hasOneKey: false
                )
            )
        }
        var names = NameTable()
        for (row, command) in rows.enumerated() { names.add(command.name, as: row) }
        self.newestLevel = newestLevel
        self.rows = rows
        records = commands
        self.names = names
    }

    /// The command's own code, or code that runs the subcommand that argument 1 names.
    private static func handler(of command: Command) -> Handler {
        // `??` is generic, and would wrap the handler in two thunks that every call goes through.
        if let run = command.run { return run }
        return { (keys, call, reply) throws(CommandError) in
            guard let subcommand = command.subcommand(call[1]), subcommand.level <= keys.level,
                let run = subcommand.run
            else {
                let word = String(decoding: call[1].prefix(128), as: UTF8.self)
                throw .message("ERR unknown subcommand '\(word)'. Try \(command.name.uppercased()) HELP.")
            }
            guard subcommand.accepts(argumentCount: call.count) else {
                throw .message("ERR wrong number of arguments for '\(subcommand.name)' command")
            }
            try run(&keys, call, &reply)
        }
    }

    /// Finds a command by its name, in any case.
    func find(_ name: some ByteString) -> Int? { name.borrow { names.find(UnsafeRawBufferPointer($0)) } }

    /// The feature level that a call needs.
    func level(of arguments: [[UInt8]]) -> UInt16 {
        guard let name = arguments.first, let row = find(name) else { return 1 }
        guard row < records.count else { return rows[row].level }
        let subcommand = arguments.count > 1 ? records[row].subcommand(arguments[1]) : nil
        return max(records[row].level(of: arguments), subcommand?.level(of: arguments) ?? FeatureLevel.initial)
    }

    static func lower(_ byte: UInt8) -> UInt8 { byte >= 65 && byte <= 90 ? byte | 32 : byte }
}
