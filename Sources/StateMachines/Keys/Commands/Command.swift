import Primitives
import RESP

/// The code of a command. It reads the call, uses the keyspace and writes the reply. If it throws, the text of the
/// error replaces what it has written.
package typealias Handler =
    @Sendable (inout Keyspace, Call, inout RESPWriter) throws(CommandError) -> Void

/// Everything about a command. The same record drives dispatch, `COMMAND`, ACL categories and the cluster's checks of
/// keys.
///
/// The metadata, its wording and its order are those of `COMMAND` and `COMMAND DOCS` in redis-server 7.0.15
/// (https://redis.io/docs/latest/commands/command/).
package struct Command: Sendable {
    /// In lower case. The name of a subcommand is `container|subcommand`.
    package let name: String
    /// A subcommand has the group of its container.
    package private(set) var group: Group
    package let since: String
    /// The number of arguments, including the name. If it is negative, the minimum.
    package let arity: Int
    package let flags: Flags
    private let ownCategories: Categories?
    /// Hints for clients that distribute commands over nodes, separated by spaces.
    package let tips: String
    /// Where the keys are among the arguments.
    package let keys: [KeySpecification]
    private let adjustsKeys: KeyAdjustment?
    package let summary: String
    /// The feature level that all members of a cluster need to apply the command; see `KeyCommands`.
    package let level: UInt16
    private let payload: Int
    /// True if the command may change the replicated state, and therefore goes through the log. This includes scripts,
    /// which Redis does not call writes.
    package let isLogged: Bool
    /// Sorted by name, as Redis lists them.
    package private(set) var subcommands: [Command]
    /// Nil if the server answers the command by itself, and for containers, whose subcommands have the code.
    let run: Handler?

    /// - Parameters:
    ///   - categories: nil: they follow from the flags and the group.
    ///   - adjustsKeys: for options that add keys or change how keys are used.
    ///   - level: for every command that the last release does not know, reads included.
    ///   - payload: the index of the argument that holds a value in the format of Redis's files, which may need a
    ///     higher level.
    ///   - isLogged: for commands without the flag `write` that change the replicated state.
    @inline(never)  // The tables would have hundreds of copies of it.
    package init(
        _ name: String,
        group: Group = .generic,
        since: String,
        arity: Int,
        flags: Flags = [],
        categories: Categories? = nil,
        tips: String = "",
        keys: [KeySpecification] = [],
        adjustsKeys: KeyAdjustment? = nil,
        summary: String,
        level: UInt16 = FeatureLevel.initial,
        payload: Int = 0,
        isLogged: Bool = false,
        subcommands: [Command] = [],
        run: Handler? = nil
    ) {
        self.name = name
        self.group = group
        self.since = since
        self.arity = arity
        self.flags = KeySpecification.legacyRange(keys).isWhole ? flags : flags.union(.movablekeys)
        ownCategories = categories
        self.tips = tips
        self.keys = keys
        self.adjustsKeys = adjustsKeys
        self.summary = summary
        self.level = level
        self.payload = payload
        self.isLogged = isLogged || flags.contains(.write)
        self.subcommands = subcommands
        self.run = run
        for index in subcommands.indices { self.subcommands[index].group = group }
    }

    /// The subcommand `HELP` of a container.
    package static func help(
        _ container: String,
        since: String,
        categories: Categories? = nil,
        level: UInt16 = FeatureLevel.initial,
        run: Handler? = nil
    ) -> Command {
        Command(
            container + "|help",
            since: since,
            arity: 2,
            flags: [.loading, .stale],
            categories: categories,
            summary: "Show helpful text about the different subcommands",
            level: level,
            run: run
        )
    }

    /// Returns true if the command takes this number of arguments. The name counts as one.
    package func accepts(argumentCount count: Int) -> Bool { arity >= 0 ? count == arity : count >= -arity }

    /// Finds a subcommand by its own name, without the container's, in any case.
    package func subcommand(_ word: some ByteString) -> Command? {
        word.borrow { word in
            subcommands.first { command in
                let own = command.name.utf8.dropFirst(name.utf8.count + 1)
                return own.count == word.count && zip(own, word).allSatisfy { $0 == KeyCommands.lower($1) }
            }
        }
    }

    /// True if a key partition runs the command. Always false for containers.
    package var isOnKeys: Bool { run != nil }

    /// Combines the subcommands of a container that key partitions run with those that the server answers.
    package func joined(with other: Command) -> Command {
        var whole = self
        whole.subcommands = (subcommands + other.subcommands).sorted { $0.name < $1.name }
        return whole
    }
}

// MARK: Flags and categories

extension Command {
    package enum Group: String, Sendable {
        case generic, string, bitmap, list, hash, set, stream, geo, pubsub, transactions, connection, server, scripting
        case cluster, sentinel
        case sortedSet = "sorted-set"
        case hyperLogLog = "hyperloglog"

        fileprivate var category: Categories {
            switch self {
            case .generic: .keyspace
            case .string: .string
            case .bitmap: .bitmap
            case .list: .list
            case .hash: .hash
            case .set: .set
            case .sortedSet: .sortedset
            case .stream: .stream
            case .hyperLogLog: .hyperloglog
            case .geo: .geo
            case .transactions: .transaction
            case .connection: .connection
            case .scripting: .scripting
            case .pubsub, .server, .cluster, .sentinel: []
            }
        }
    }

    package struct Flags: WordSet {
        package let rawValue: UInt32
        package init(rawValue: UInt32) { self.rawValue = rawValue }

        /// Changes keys.
        package static let write = Flags(rawValue: 1 << 0)
        package static let readonly = Flags(rawValue: 1 << 1)
        package static let denyoom = Flags(rawValue: 1 << 2)
        package static let admin = Flags(rawValue: 1 << 3)
        package static let pubsub = Flags(rawValue: 1 << 4)
        package static let noscript = Flags(rawValue: 1 << 5)
        package static let blocking = Flags(rawValue: 1 << 6)
        package static let loading = Flags(rawValue: 1 << 7)
        package static let stale = Flags(rawValue: 1 << 8)
        package static let skipMonitor = Flags(rawValue: 1 << 9)
        package static let skipSlowlog = Flags(rawValue: 1 << 10)
        package static let fast = Flags(rawValue: 1 << 11)
        package static let noAuth = Flags(rawValue: 1 << 12)
        package static let noMandatoryKeys = Flags(rawValue: 1 << 13)
        package static let noAsyncLoading = Flags(rawValue: 1 << 14)
        package static let noMulti = Flags(rawValue: 1 << 15)
        /// Not for use in records, because it follows from the key specifications.
        package static let movablekeys = Flags(rawValue: 1 << 16)
        package static let allowBusy = Flags(rawValue: 1 << 17)

        package static let words = [
            "write", "readonly", "denyoom", "admin", "pubsub", "noscript", "blocking", "loading", "stale",
            "skip_monitor", "skip_slowlog", "fast", "no_auth", "no_mandatory_keys", "no_async_loading", "no_multi",
            "movablekeys", "allow_busy",
        ]
    }

    /// The categories of access control lists.
    package struct Categories: WordSet {
        package let rawValue: UInt32
        package init(rawValue: UInt32) { self.rawValue = rawValue }

        package static let keyspace = Categories(rawValue: 1 << 0)
        package static let read = Categories(rawValue: 1 << 1)
        package static let write = Categories(rawValue: 1 << 2)
        package static let set = Categories(rawValue: 1 << 3)
        package static let sortedset = Categories(rawValue: 1 << 4)
        package static let list = Categories(rawValue: 1 << 5)
        package static let hash = Categories(rawValue: 1 << 6)
        package static let string = Categories(rawValue: 1 << 7)
        package static let bitmap = Categories(rawValue: 1 << 8)
        package static let hyperloglog = Categories(rawValue: 1 << 9)
        package static let geo = Categories(rawValue: 1 << 10)
        package static let stream = Categories(rawValue: 1 << 11)
        package static let pubsub = Categories(rawValue: 1 << 12)
        package static let admin = Categories(rawValue: 1 << 13)
        package static let fast = Categories(rawValue: 1 << 14)
        package static let slow = Categories(rawValue: 1 << 15)
        package static let blocking = Categories(rawValue: 1 << 16)
        package static let dangerous = Categories(rawValue: 1 << 17)
        package static let connection = Categories(rawValue: 1 << 18)
        package static let transaction = Categories(rawValue: 1 << 19)
        package static let scripting = Categories(rawValue: 1 << 20)

        package static let words = [
            "keyspace", "read", "write", "set", "sortedset", "list", "hash", "string", "bitmap", "hyperloglog", "geo",
            "stream", "pubsub", "admin", "fast", "slow", "blocking", "dangerous", "connection", "transaction",
            "scripting",
        ]
    }

    package var categories: Categories {
        if let ownCategories { return ownCategories }
        // A container does nothing by itself, so the category of its group does not apply.
        var all = subcommands.isEmpty ? group.category : []
        if flags.contains(.write) { all.insert(.write) }
        if flags.contains(.readonly) { all.insert(.read) }
        if flags.contains(.admin) { all.formUnion([.admin, .dangerous]) }
        if flags.contains(.pubsub) { all.insert(.pubsub) }
        if flags.contains(.blocking) { all.insert(.blocking) }
        all.insert(flags.contains(.fast) ? .fast : .slow)
        return all
    }
}

/// A set of words that Redis uses. They are written in the order of their bits.
package protocol WordSet: OptionSet, Sendable where RawValue == UInt32, Element == Self {
    static var words: [String] { get }
}

extension WordSet {
    package var words: [String] {
        Self.words.indices.filter { rawValue & 1 << UInt32($0) != 0 }.map { Self.words[$0] }
    }

    package init?(word: String) {
        guard let index = Self.words.firstIndex(of: word) else { return nil }
        self.init(rawValue: 1 << UInt32(index))
    }
}

// MARK: Keys

extension Command {
    /// True if the argument after the name is always the only key.
    package var hasOneKey: Bool {
        guard keys.count == 1, abs(arity) > 1, case .index(1) = keys[0].begin, case .range(last: 0, _, _) = keys[0].find
        else { return false }
        return true
    }

    /// Returns the keys of a call. Nil if the arguments do not match the specifications, for example because a count is
    /// not a number, or because there are fewer keys than it says.
    package func keyPositions(_ arguments: [[UInt8]]) -> [KeyPosition]? {
        var found: [KeyPosition] = []
        for specification in keys {
            guard specification.find(arguments, &found) else { return nil }
        }
        adjustsKeys?(arguments, &found)
        return found
    }
}

// MARK: Levels

extension Command {
    /// Returns the feature level that this call needs. The content of an argument may need a higher level than the
    /// command.
    package func level(of arguments: [[UInt8]]) -> UInt16 {
        hasLeveledArguments && arguments.count > payload
            ? max(level, RedisDump.level(of: arguments[payload])) : level
    }

    /// Returns why the command must wait until all nodes run a version that knows it, or nil if they do. A replica that
    /// cannot execute what the others execute would diverge permanently.
    package func refusal(_ arguments: [[UInt8]], clusterLevel: UInt16) -> String? {
        let needed = self.level(of: arguments)
        guard needed > clusterLevel else { return nil }
        let what = level > clusterLevel ? "'\(name)'" : "'\(name)' with this value"
        return
            "TRYAGAIN \(what) needs feature level \(needed), and the cluster has agreed on \(clusterLevel): try again "
            + "when all nodes run a version that knows it"
    }

    /// True if the content of an argument may need a higher level than the command itself.
    package var hasLeveledArguments: Bool { payload > 0 }
}
