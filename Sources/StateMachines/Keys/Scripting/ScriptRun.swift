import Lua
import Primitives
import RESP

/// A running script, as the functions of `ScriptLibrary` see it.
///
/// As in Redis, the writes of a failed script are not rolled back.
struct ScriptRun {
    private var keys: UnsafeMutablePointer<Keyspace>?
    /// The command that the script calls. Between calls, it has no arguments.
    private var command = Call(.none)
    private var reply = RESPWriter()
    private var isReadOnly = false
    /// True if writes are refused because the script came to a node that acts as a read-only replica.
    private var isAtReplica = false
    private var mayExceedMemory = false
    private var caller: ScriptCaller?
    private var reportsCalls = false
    private var channelLimits = BorrowedBytes.nothing
    /// True if memory was full when the script started.
    private var isOutOfMemory = false
    /// After its first write, a script is no longer refused for lack of memory, which would leave its work half done.
    private var hasWritten = false
    /// The answer to TIME, which is the same during the whole run. 0: not requested yet.
    private var time: Int64 = 0
    /// The elements that its commands have visited, by this replica's estimate. No limit may depend on it.
    private(set) var visits = 0
    /// True while the code of a library runs, which registers functions and calls no commands.
    var isLoading = false
    private(set) var registered: [(function: FunctionLibraries.Function, callback: LuaValue)] = []

    mutating func begin(
        _ keys: UnsafeMutablePointer<Keyspace>,
        database: Int,
        isReadOnly: Bool,
        mayExceedMemory: Bool,
        caller: ScriptCaller?,
        reportsCalls: Bool,
        channelLimits: BorrowedBytes
    ) {
        self.keys = keys
        self.caller = caller
        self.reportsCalls = reportsCalls
        self.channelLimits = channelLimits
        command.database = database
        command.isFromScript = true
        reply.version = 2
        // A reply that is longer than the script's memory could not be handed to it.
        let limit = keys.pointee.limits.replyBytes
        reply.limit = limit == .max ? .max : min(limit, keys.pointee.scriptLimits.bytes)
        reply.spellsOutWholeDoubles = keys.pointee.hasRedis8Commands
        isAtReplica = keys.pointee.isReading && !isReadOnly
        self.isReadOnly = isReadOnly || isAtReplica
        self.mayExceedMemory = mayExceedMemory
        isOutOfMemory = keys.pointee.isOutOfMemory
        hasWritten = false
        time = 0
        visits = 0
    }

    /// For a library that is only loaded.
    mutating func beginLoading() { isLoading = true }

    /// Frees large buffers before the next run.
    mutating func end() {
        keys = nil
        caller = nil
        isLoading = false
        if !registered.isEmpty { registered = [] }
        reply.buffer.removeAll(keepingUpTo: 1 << 16)
    }

    /// 2 or 3: how the replies of commands reach the script (`redis.setresp`).
    var version: UInt8 {
        get { reply.version }
        set { reply.version = newValue }
    }

    /// Returns false if the library has such a function already.
    mutating func register(_ function: FunctionLibraries.Function, _ callback: LuaValue) -> Bool {
        if registered.contains(where: { $0.function.name == function.name }) { return false }
        registered.append((function, callback))
        return true
    }

    /// Most `redis` functions are unavailable while a library is loading.
    func refuseLoading(_ name: String, _ call: LuaCall) throws(LuaError) {
        if isLoading { throw call.error("Script attempted to access nonexistent global variable '\(name)'") }
    }

    // MARK: Calling

    /// `redis.call` and, without `raises`, `redis.pcall`.
    mutating func execute(_ call: LuaCall, _ api: ScriptAPI, raises: Bool) throws(LuaError) {
        try refuseLoading(raises ? "call" : "pcall", call)
        let result: LuaValue
        let isFailed: Bool
        if let refusal = try refusal(call).map(api.wording) {
            let text = refusal.hasPrefix("OOM ") || refusal.hasPrefix("READONLY ") ? refusal : "ERR " + refusal
            result = try ScriptReplyReader.error(Array(text.utf8), call, isCounted: true)
            isFailed = true
        } else {
            isFailed = reply.buffer.first == UInt8(ascii: "-")
            result = try reply.buffer.withUnsafeBytes { (bytes) throws(LuaError) in
                var reader = ScriptReplyReader(bytes.assumingMemoryBound(to: UInt8.self), call)
                return try reader.next()
            }
        }
        if isFailed, raises { throw call.error(result) }
        call.return(result)
    }

    /// Runs the command, whose reply is then in `reply`. Returns why Redis would not run it, without the error's code.
    private mutating func refusal(_ call: LuaCall) throws(LuaError) -> String? {
        guard call.count > 0 else { return "Please specify at least one argument for this redis lib call" }
        var (size, textBytes) = (0, 0)
        for index in 0..<call.count {
            if let string = call[index].string {
                size += string.count
            } else {
                guard call[index].isNumber else { return "Lua redis lib command arguments must be strings or integers" }
                textBytes = (index + 1) * ScriptRun.numberMax
            }
        }
        let spellsOut = reply.spellsOutWholeDoubles
        let outcome = withUnsafeTemporaryAllocation(of: UInt8.self, capacity: textBytes) { texts in
            let argument = { (index: Int) -> BorrowedBytes in
                if let string = call[index].string { return string.buffer }
                let end = (index + 1) * ScriptRun.numberMax
                let start = ScriptRun.write(call[index].number ?? 0, spellingOut: spellsOut, before: end, in: texts)
                return BorrowedBytes(rebasing: texts[start..<end])
            }
            return Arguments.lend(count: call.count, argument) { arguments in
                command.arguments = arguments
                defer { command.arguments = .none }
                return Result { () throws(LuaError) in try runCommand(call, size: size) }
            }
        }
        return try outcome.get()
    }

    /// The same once `command` has its arguments, whose strings have `size` bytes.
    private mutating func runCommand(_ call: LuaCall, size: Int) throws(LuaError) -> String? {
        guard let keys else { preconditionFailure("no script runs") }
        reply.rollBack(to: 0)
        let commands = keys.pointee.commands
        guard let row = commands.find(command.arguments[0]), row < commands.records.count,
            commands.rows[row].level <= keys.pointee.level
        else {
            try call.charge(ScriptRun.callCost + size / 16)
            return runOther()
        }
        if let refusal = refusal(commands, row) { return refusal }
        if commands.rows[row].flags.contains(.blocking), !keys.pointee.hasRedis8Commands, asksToBlock {
            let name = String(decoding: command[0], as: UTF8.self)
            reply.error("ERR \(name) command is not allowed with BLOCK option from scripts")
            return nil
        }
        if reportsCalls { reportCall() }
        if let effort = commands.rows[row].effort { visits += min(keys.pointee.visits(of: command, effort), 1 << 32) }
        let bytesBefore = keys.pointee.keyBytes
        let hadRefusedReply = exchange(&keys.pointee.hasRefusedReply, with: false)
        keys.pointee.run(row, command, &reply)
        let built = exchange(&keys.pointee.hasRefusedReply, with: hadRefusedReply) ? reply.limit : reply.count
        if command.count <= 2, reply.buffer.first == UInt8(ascii: "+") { noteIfFlush() }
        let growth = abs(keys.pointee.keyBytes - bytesBefore)
        try call.charge(ScriptRun.callCost + (size + built) / 16 + growth / 64)
        return nil
    }

    /// The instructions that a call counts as, besides those for the bytes that it moves.
    private static let callCost = 300

    /// The longest text of a number.
    private static var numberMax: Int { 32 }

    /// Returns where the text begins.
    private static func write(
        _ number: Double,
        spellingOut: Bool,
        before end: Int,
        in texts: UnsafeMutableBufferPointer<UInt8>
    ) -> Int {
        if abs(number) <= 0x1p52, number.rounded(.towardZero) == number {
            return Decimal.write(Int64(number), before: end, in: texts)
        }
        var writer = RESPWriter()
        writer.spellsOutWholeDoubles = spellingOut
        let text = writer.text(of: number).utf8
        precondition(text.count <= ScriptRun.numberMax, "the text of a number is short")
        _ = UnsafeMutableBufferPointer(rebasing: texts[end - text.count..<end]).initialize(from: text)
        return end - text.count
    }

    // MARK: Rules for commands

    private static let (unknown, wrongCount, forbidden, noWrites) = (
        "Unknown Redis command called from script", "Wrong number of args calling Redis command from script",
        "This Redis command is not allowed from script", "Write commands are not allowed from read-only scripts."
    )

    /// Scripts can call these since feature level 4. They return immediately, as after a timeout.
    private static let blockingPops = ["blpop", "brpop", "brpoplpush", "blmove", "bzpopmin", "bzpopmax"]

    private var level: UInt16 { keys?.pointee.level ?? FeatureLevel.initial }

    /// Returns why a script may not call this command on keys.
    private mutating func refusal(_ commands: KeyCommands, _ row: Int) -> String? {
        var arity = commands.rows[row].arity
        var flags = commands.rows[row].flags
        if commands.rows[row].isContainer, command.count > 1 {
            guard let subcommand = commands.records[row].subcommand(command[1]), subcommand.level <= level else {
                return ScriptRun.unknown
            }
            arity = subcommand.arity
            flags = subcommand.flags
        }
        guard arity >= 0 ? command.count == arity : command.count >= -arity else { return ScriptRun.wrongCount }
        if flags.contains(.noscript) { return ScriptRun.forbidden }
        if level < FeatureLevel.redis8Commands, flags.contains(.blocking),
            ScriptRun.blockingPops.contains(commands.records[row].name)
        {
            return ScriptRun.forbidden
        }
        if caller != nil, let refusal = callerRefusal(commands.records[row]) { return refusal }
        if flags.contains(.write) {
            if isReadOnly { return isAtReplica ? ScriptRun.atReplica : ScriptRun.noWrites }
            if isOutOfMemory, !mayExceedMemory, !hasWritten, flags.contains(.denyoom) { return Keyspace.outOfMemory }
            hasWritten = true
        }
        return keys.flatMap { $0.pointee.share.isWhole ? nil : foreignKey(commands.records[row], $0.pointee.share) }
    }

    /// Returns why the user of the script may not call the command, or nil.
    private func callerRefusal(_ command: Command) -> String? {
        let called = self.command.count > 1 ? command.subcommand(self.command[1]) ?? command : command
        return callerRefusal(called.name, called)
    }

    private func callerRefusal(_ name: String, _ command: Command?) -> String? {
        guard let refusal = caller?.refusal(name, command, self.command.arguments.owned) else { return nil }
        if let entry = refusal.entry, let keys,
            keys.pointee.notes.count < (reportsCalls ? ScriptNote.callsMax : ScriptNote.refusalsMax)
        {
            keys.pointee.notes.append(entry)
        }
        return refusal.text
    }

    private func noteIfFlush() {
        guard let keys, keys.pointee.scriptFlushes.count < ScriptNote.callsMax else { return }
        if command.isWord(0, "flushall") { keys.pointee.scriptFlushes.append(.all) }
        if command.isWord(0, "flushdb") { keys.pointee.scriptFlushes.append(.database) }
    }

    private func reportCall() {
        guard let keys, keys.pointee.notes.count < ScriptNote.callsMax else { return }
        keys.pointee.notes.append(.made(command))
    }

    /// Answers `redis.acl_check_cmd`. Nil: there is no such command.
    func mayCall(_ arguments: [[UInt8]]) -> Bool? {
        let name = String(decoding: arguments[0].prefix(32), as: UTF8.self).lowercased()
        if let keys, let row = keys.pointee.commands.find(arguments[0]), row < keys.pointee.commands.records.count {
            guard keys.pointee.commands.rows[row].level <= level else { return nil }
            guard let caller else { return true }
            let command = keys.pointee.commands.records[row]
            let subcommand = arguments.count > 1 ? command.subcommand(arguments[1]) : nil
            let called = subcommand.flatMap { $0.level <= level ? $0 : nil } ?? command
            return caller.refusal(called.name, called, arguments) == nil
        }
        if name == "waitaof", level < FeatureLevel.redis8Commands { return nil }
        if isUnknownYet(name) { return caller == nil }
        if ScriptRun.otherNames.contains(name) { return caller?.refusal(name, nil, arguments) == nil }
        return ScriptRun.forbiddenNames.contains(name) ? caller == nil : nil
    }

    /// XREAD and XREADGROUP with the option BLOCK.
    private var asksToBlock: Bool {
        for index in 1..<command.count {
            if command.isWord(index, "block") { return true }
            if command.isWord(index, "streams") { return false }
        }
        return false
    }

    static let atReplica = "READONLY You can't write against a read only replica."

    /// With several key partitions, a script only reaches the keys of the one that runs it.
    private func foreignKey(_ command: Command, _ share: KeyShare) -> String? {
        let keys = command.keyPositions(self.command.arguments.owned) ?? []
        if keys.isEmpty, command.keys.isEmpty, command.subcommands.isEmpty {
            return "\(command.name) in a script needs a single key partition"
        }
        guard let foreign = keys.first(where: { !share.contains(self.command[$0.index]) }) else { return nil }
        let name = String(decoding: self.command[foreign.index].prefix(64), as: UTF8.self)
        return "Script attempted to access the key '\(name)' of another key partition: give all its keys the same "
            + "{hash tag}, and name at least one of them in KEYS"
    }

    // MARK: Commands that have nothing to do with keys

    /// Redis's commands that scripts cannot call here. Some of them answer scripts in Redis.
    static let forbiddenNames: Set<String> = [
        "acl", "asking", "auth", "bgrewriteaof", "bgsave", "client", "command", "config", "debug",
        "discard", "exec", "failover", "function", "hello", "info", "lastsave", "latency", "lolwut", "memory",
        "migrate", "module", "monitor", "multi", "psubscribe", "psync", "pubsub", "punsubscribe", "quit", "readonly",
        "readwrite", "replconf",
        "replicaof", "reset", "role", "save", "script", "shutdown", "slaveof", "ssubscribe",
        "subscribe", "sunsubscribe", "sync", "unsubscribe", "unwatch", "watch",
    ]

    /// Commands that scripts can call although they have nothing to do with keys.
    static let otherNames = ["time", "echo", "select", "ping", "waitaof"] + publishing + laterNames
    static let publishing = ["publish", "spublish"]
    /// Since feature level 3.
    private static let laterNames = ["cluster", "slowlog", "wait"]

    /// The log has neither the names of channels nor their counts. An empty answer would make scripts that publish only
    /// for listeners stay silent.
    private static let noSubscribers =
        "\(forbidden): every replica runs the script, and replicas do not know the subscribers. Call PUBSUB before the "
        + "script, and pass the result in ARGV"

    /// Replicas on older versions do not let scripts call the command.
    private func isUnknownYet(_ name: String) -> Bool {
        ScriptRun.laterNames.contains(name) && level < FeatureLevel.keyspaceV3
    }

    private mutating func runOther() -> String? {
        let name = String(decoding: command[0].prefix(32), as: UTF8.self).lowercased()
        if isUnknownYet(name) { return ScriptRun.forbidden }
        let arguments: ClosedRange<Int>
        switch name {
        case "time": arguments = 0...0
        case "echo", "select": arguments = 1...1
        case "ping": arguments = 0...Int.max
        case "publish", "spublish", "wait": arguments = 2...2
        case "waitaof" where level >= FeatureLevel.redis8Commands: arguments = 3...3
        case "cluster", "slowlog": arguments = 1...Int.max
        // A script can store an error message, so the message must match that of replicas on older versions.
        case "pubsub" where level >= FeatureLevel.keyspaceV3:
            return ScriptRun.noSubscribers
        default: return ScriptRun.forbiddenNames.contains(name) ? ScriptRun.forbidden : ScriptRun.unknown
        }
        guard arguments.contains(command.count - 1) else { return ScriptRun.wrongCount }
        if let refusal = callerRefusal(name, nil) { return refusal }
        if reportsCalls { reportCall() }
        switch name {
        case "time": writeTime()
        case "echo": echo()
        case "ping":
            switch command.count {
            case 1: reply.simple("PONG")
            case 2: echo()
            default: reply.error("ERR wrong number of arguments for 'ping' command")
            }
        case "select": select()
        case "cluster":
            guard command.isWord(1, "keyslot") else { return ScriptRun.forbidden }
            guard command.count == 3 else { return ScriptRun.wrongCount }
            reply.integer(Int64(HashSlot.slot(of: command[2])))
        case "slowlog": return readSlowlog()
        case "wait", "waitaof": countReplicas()
        default:
            if isReadOnly { return ScriptRun.noWrites }
            publish(isSharded: name == "spublish")
        }
        return nil
    }

    /// The script already has the text in its memory, so no limit applies.
    private mutating func echo() {
        let limit = exchange(&reply.limit, with: .max)
        reply.bulk(command[1])
        reply.limit = limit
    }

    private mutating func writeTime() {
        if time == 0, let keys {
            if keys.pointee.recorder.isActive { keys.pointee.recorder.note(.time) }
            time = keys.pointee.scripts.time(keys.pointee.now, isReading: keys.pointee.isReading)
        }
        reply.array(2)
        reply.bulk(time / 1_000_000)
        reply.bulk(time % 1_000_000)
    }

    /// Each node has a slow log of its own, and all replicas must answer a script alike. So it is empty for scripts.
    private mutating func readSlowlog() -> String? {
        if command.isWord(1, "get"), command.count < 4 {
            reply.array(0)
        } else if command.isWord(1, "len"), command.count == 2 {
            reply.integer(0)
        } else if command.isWord(1, "reset"), command.count == 2 {
            reply.ok()
        } else {
            return ScriptRun.unknown
        }
        return nil
    }

    /// Scripts never wait. No replica is known to have what the script has written.
    private mutating func countReplicas() {
        let counts = command.arguments.dropFirst().dropLast()
        guard counts.allSatisfy({ Decimal.integer($0) != nil }) else {
            return reply.error(CommandError.notAnInteger.text)
        }
        guard let timeout = Decimal.integer(command[command.count - 1]) else {
            return reply.error("ERR timeout is not an integer or out of range")
        }
        if timeout < 0 { return reply.error("ERR timeout is negative") }
        if counts.count > 1 { reply.array(counts.count) }
        for _ in counts { reply.integer(0) }
    }

    /// Changes the database for the rest of the script.
    private mutating func select() {
        guard let number = Decimal.integer(command[1]) else { return reply.error(CommandError.notAnInteger.text) }
        guard number >= 0, number < Keyspace.databaseCount else {
            return reply.error("ERR DB index is out of range")
        }
        command.database = Int(number)
        reply.ok()
    }

    /// The owner of the keys publishes the message when the script is applied.
    private mutating func publish(isSharded: Bool) {
        guard let publication = KeyPublication(channel: command[1], command[2], isSharded: isSharded) else {
            return reply.error("ERR invalid channel: its name has 1 to \(KeyPublication.channelMax) bytes")
        }
        if let refusal = ChannelLimits.refusal(of: publication, by: channelLimits) { return reply.error(refusal) }
        if let refusal = keys?.pointee.publish(publication) { return reply.error(refusal) }
        reply.integer(keys?.pointee.subscribers.count(of: publication.channel) ?? 0)
    }
}
