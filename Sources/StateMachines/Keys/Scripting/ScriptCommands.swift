import Lua
import Primitives
import RESP

/// Lua scripts. Source: https://redis.io/docs/latest/commands/?group=scripting
enum ScriptCommands {
    static var commands: [Command] {
        [
            evaluation("eval", since: "2.6.0", "Runs a script."),
            evaluation("evalsha", since: "2.6.0", "Runs a script that the server knows, by its digest."),
            evaluation("eval_ro", since: "7.0.0", isReadOnly: true, "Runs a script that only reads."),
            evaluation(
                "evalsha_ro",
                since: "7.0.0",
                isReadOnly: true,
                "Runs a script that the server knows and that only reads, by its digest."
            ),
            Command(
                "script",
                group: .scripting,
                since: "2.6.0",
                arity: -2,
                summary: "A container for commands about the scripts that the server knows.",
                level: FeatureLevel.scripting,
                subcommands: subcommands
            ),
        ]
    }

    private static func evaluation(
        _ name: String,
        since: String,
        isReadOnly: Bool = false,
        _ summary: String
    ) -> Command {
        let isByDigest = name.hasPrefix("evalsha")
        return invocation(name, since: since, isReadOnly: isReadOnly, hasNotes: !isByDigest, summary) {
            (keys, call, reply) throws(CommandError) in
            try keys.evaluate(call, isByDigest: isByDigest, isReadOnly: isReadOnly, &reply)
        }
    }

    /// The record of a command that runs a script or a function.
    static func invocation(
        _ name: String,
        since: String,
        isReadOnly: Bool,
        hasNotes: Bool = true,
        _ summary: String,
        run: @escaping Handler
    ) -> Command {
        var flags: Command.Flags = [.noscript, .stale, .skipMonitor, .noMandatoryKeys]
        if isReadOnly { flags.insert(.readonly) }
        let notes = "We cannot tell how the keys will be used so we assume the worst, "
        return Command(
            name,
            group: .scripting,
            since: since,
            arity: -3,
            flags: flags,
            categories: [.slow, .scripting],
            keys: [
                .counted(
                    isReadOnly ? [.ro, .access] : [.rw, .access, .update],
                    at: 2,
                    notes: hasNotes ? notes + (isReadOnly ? "RO and ACCESS" : "RW and UPDATE") : nil
                )
            ],
            summary: summary,
            level: FeatureLevel.scripting,
            isLogged: !isReadOnly,
            run: run
        )
    }

    private static var subcommands: [Command] {
        [
            Command(
                "script|debug",
                since: "3.2.0",
                arity: 3,
                flags: [.noscript],
                summary: "Accepts NO, because there is no debugger.",
                level: FeatureLevel.scripting
            ) { (_, call, reply) throws(CommandError) in
                if call.isWord(2, "yes") || call.isWord(2, "sync") {
                    throw .message("ERR there is no debugger for scripts")
                }
                guard call.isWord(2, "no") else { throw .message("ERR Use SCRIPT DEBUG YES/SYNC/NO") }
                reply.ok()
            },
            Command(
                "script|exists",
                since: "2.6.0",
                arity: -3,
                flags: [.noscript],
                tips: "request_policy:all_shards response_policy:agg_logical_and",
                summary: "Says which scripts the server knows.",
                level: FeatureLevel.scripting
            ) { (keys, call, reply) in
                reply.array(call.count - 2)
                for digest in call.arguments.dropFirst(2) {
                    reply.integer(
                        SHA1(hexadecimal: UnsafeRawBufferPointer(digest)).map(keys.scripts.contains) == true ? 1 : 0
                    )
                }
            },
            Command(
                "script|flush",
                since: "2.6.0",
                arity: -2,
                flags: [.noscript],
                tips: "request_policy:all_nodes response_policy:all_succeeded",
                summary: "Forgets all scripts.",
                level: FeatureLevel.scripting,
                isLogged: true
            ) { (keys, call, reply) throws(CommandError) in
                guard call.count == 2 || call.count == 3 && (call.isWord(2, "sync") || call.isWord(2, "async")) else {
                    throw .message("ERR SCRIPT FLUSH only support SYNC|ASYNC option")
                }
                keys.scripts.removeAll()
                reply.ok()
            },
            .help("script", since: "5.0.0", categories: [.slow, .scripting], level: FeatureLevel.scripting) {
                _,
                _,
                reply in
                reply.help("SCRIPT", help)
            },
            Command(
                "script|kill",
                since: "2.6.0",
                arity: 2,
                flags: [.noscript, .allowBusy],
                tips: "request_policy:all_shards response_policy:one_succeeded",
                summary: "Never finds a running script, because nothing else happens while one runs.",
                level: FeatureLevel.scripting
            ) { (_, _, _) throws(CommandError) in throw .message("NOTBUSY No scripts in execution right now.") },
            Command(
                "script|load",
                since: "2.6.0",
                arity: 3,
                flags: [.noscript, .stale],
                tips: "request_policy:all_nodes response_policy:all_succeeded",
                summary: "Tells the server a script without running it.",
                level: FeatureLevel.scripting,
                isLogged: true
            ) { (keys, call, reply) throws(CommandError) in
                let script = try keys.scriptEngine().script(call[2])
                guard keys.scripts.add(script.digest, script.source, isLoaded: true) else {
                    throw .message("ERR the loaded scripts take all memory that there is for them: use SCRIPT FLUSH")
                }
                reply.bulk(script.digest.hexadecimal)
            },
            Command(
                "script|show",
                since: "8.0.0",
                arity: 3,
                flags: [.noscript],
                summary: "Returns the source of a script that the server knows.",
                level: FeatureLevel.redis8Commands
            ) { (keys, call, reply) throws(CommandError) in
                guard let digest = SHA1(hexadecimal: UnsafeRawBufferPointer(call[2])),
                    let source = keys.scripts.source(of: digest, isReading: true)
                else { throw .message("NOSCRIPT No matching script.") }
                reply.bulk(source)
            },
        ]
    }

    private static let help = [
        "DEBUG (YES|SYNC|NO)", "    Set the debug mode for subsequent scripts executed.", "EXISTS <sha1> [<sha1> ...]",
        "    Return information about the existence of the scripts in the script cache.", "FLUSH [ASYNC|SYNC]",
        "    Flush the Lua scripts cache. Very dangerous on replicas.",
        "    When called without the optional mode argument, the behavior is determined by the",
        "    lazyfree-lazy-user-flush configuration directive. Valid modes are:",
        "    * ASYNC: Asynchronously flush the scripts cache.", "    * SYNC: Synchronously flush the scripts cache.",
        "KILL", "    Kill the currently executing Lua script.", "LOAD <script>",
        "    Load a script into the scripts cache without executing it.",
    ]
}

extension Keyspace {
    /// Creates the interpreter on first use.
    mutating func scriptEngine() -> ScriptEngine {
        if engine == nil { engine = ScriptEngine(level: level) }
        let engine = engine.unsafelyUnwrapped
        engine.adopt(level: level)
        return engine
    }

    /// EVAL and its variants. Scripts of the `_RO` forms are not remembered, because those may be answered outside of
    /// the log.
    fileprivate mutating func evaluate(
        _ call: Call,
        isByDigest: Bool,
        isReadOnly: Bool,
        _ reply: inout RESPWriter
    ) throws(CommandError) {
        let engine = scriptEngine()
        let digest = isByDigest ? SHA1(hexadecimal: UnsafeRawBufferPointer(call[1])) : nil
        if isByDigest, digest == nil { throw Keyspace.noScript }
        let count = try call.integer(2)
        guard count <= call.count - 3 else {
            throw .message("ERR Number of keys can't be greater than number of args")
        }
        guard count >= 0 else { throw .message("ERR Number of keys can't be negative") }
        let script: CompiledScript
        if let digest {
            guard let source = scripts.source(of: digest, isReading: isReading) else { throw Keyspace.noScript }
            if recorder.isActive { recorder.noteScript(digest) }
            script = try engine.script(source, digest)
        } else {
            script = try engine.script(call[1])
            if !isReading, !isReadOnly { remember(script) }
        }
        let flags = script.header.flags
        if let flags { try check(flags, isReadOnly: isReadOnly) }
        let seed = drawScriptSeed()
        let isReadOnly = isReadOnly || flags?.contains(.noWrites) == true
        let place = ScriptResultWriter.Place(digest: script.digest)
        let input = scriptInput(of: call)
        let limits = scriptLimits
        defer { engine.noteRun(call, input, isFunction: false) }
        try run(engine, call.database, isReadOnly: isReadOnly, mayExceedMemory: flags != nil, place, &reply) {
            (run) throws(LuaError) in
            try engine.interpreter.run(
                script.code,
                keys: call.arguments.part(3..<3 + Int(count)).all,
                arguments: call.arguments.part((3 + Int(count))...).all,
                limits: limits,
                random: seed,
                host: UnsafeMutableRawPointer(run)
            )
        }
    }

    private mutating func remember(_ script: CompiledScript) {
        if recorder.isActive {
            if scripts.contains(script.digest) { recorder.noteScript(script.digest) } else { recorder.abandon() }
        }
        scripts.add(script.digest, script.source, isLoaded: false)
    }

    mutating func drawScriptSeed() -> UInt64 {
        if recorder.isActive { recorder.note(.draw) }
        return random.next()
    }

    private static let noScript = CommandError.message("NOSCRIPT No matching script. Please use EVAL.")

    /// Checks the flags that a script or function declares, before it runs.
    func check(_ flags: ScriptFlags, isReadOnly: Bool) throws(CommandError) {
        if isReadOnly, !flags.contains(.noWrites) {
            throw .message("ERR Can not execute a script with write flag using *_ro command.")
        }
        if isOutOfMemory, flags.isDisjoint(with: [.noWrites, .allowOOM]) { throw .message(Keyspace.outOfMemory) }
    }

    /// Runs `body`, which starts the interpreter, and writes the result or the error. `place` identifies the script in
    /// error messages.
    mutating func run(
        _ engine: ScriptEngine,
        _ database: Int,
        isReadOnly: Bool,
        mayExceedMemory: Bool,
        _ place: ScriptResultWriter.Place,
        _ reply: inout RESPWriter,
        _ body: (UnsafeMutablePointer<ScriptRun>) throws(LuaError) -> LuaValue
    ) throws(CommandError) {
        let run = engine.run
        let namesSetting = level >= FeatureLevel.longScripts
        try withUnsafeMutablePointer(to: &self) { (keys) throws(CommandError) in
            run.pointee.begin(
                keys,
                database: database,
                isReadOnly: isReadOnly,
                mayExceedMemory: mayExceedMemory,
                caller: engine.caller,
                reportsCalls: engine.reportsCalls,
                channelLimits: engine.channelLimits
            )
            defer { run.pointee.end() }
            let result: LuaValue
            do throws(LuaError) {
                result = try body(run)
            } catch {
                return ScriptResultWriter.writeFailure(error, place, namesSetting: namesSetting, &reply)
            }
            var writer = ScriptResultWriter(scriptVersion: run.pointee.version)
            try writer.write(result, &reply)
        }
    }
}
