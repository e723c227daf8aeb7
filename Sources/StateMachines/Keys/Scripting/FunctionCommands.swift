import Lua
import Primitives
import RESP

/// Lua functions. Source: https://redis.io/docs/latest/commands/?group=scripting
enum FunctionCommands {
    static var commands: [Command] {
        [
            call("fcall", "Calls a function."),
            call("fcall_ro", isReadOnly: true, "Calls a function that only reads."),
            Command(
                "function",
                group: .scripting,
                since: "7.0.0",
                arity: -2,
                summary: "A container for commands about functions.",
                level: FeatureLevel.scripting,
                subcommands: writing + reading
            ),
        ]
    }

    private static func call(_ name: String, isReadOnly: Bool = false, _ summary: String) -> Command {
        ScriptCommands.invocation(name, since: "7.0.0", isReadOnly: isReadOnly, summary) {
            (keys, call, reply) throws(CommandError) in
            try keys.callFunction(call, isReadOnly: isReadOnly, &reply)
        }
    }

    private static let toShards = "request_policy:all_shards response_policy:all_succeeded"

    private static var writing: [Command] {
        [
            Command(
                "function|delete",
                since: "7.0.0",
                arity: 3,
                flags: [.write, .noscript],
                tips: toShards,
                summary: "Deletes a library.",
                level: FeatureLevel.scripting
            ) { (keys, call, reply) throws(CommandError) in
                guard keys.functions.remove(call[2].owned) else { throw .message("ERR Library not found") }
                reply.ok()
            },
            Command(
                "function|flush",
                since: "7.0.0",
                arity: -2,
                flags: [.write, .noscript],
                tips: toShards,
                summary: "Deletes all libraries.",
                level: FeatureLevel.scripting
            ) { (keys, call, reply) throws(CommandError) in
                guard call.count <= 3 else { throw wrongCount("flush") }
                guard call.count == 2 || call.isWord(2, "sync") || call.isWord(2, "async") else {
                    throw .message("ERR FUNCTION FLUSH only supports SYNC|ASYNC option")
                }
                keys.functions = FunctionLibraries()
                reply.ok()
            },
            Command(
                "function|load",
                since: "7.0.0",
                arity: -3,
                flags: [.write, .denyoom, .noscript],
                tips: toShards,
                summary: "Adds a library.",
                level: FeatureLevel.scripting
            ) { (keys, call, reply) throws(CommandError) in
                for index in 2..<call.count - 1 where !call.isWord(index, "replace") {
                    throw .message("ERR Unknown option given: \(String(decoding: call[index], as: UTF8.self))")
                }
                let library = try keys.load(call[call.count - 1].owned)
                if call.count == 3, keys.functions.contains(library.name) {
                    let name = String(decoding: library.name, as: UTF8.self)
                    throw .message("ERR Library '\(name)' already exists")
                }
                try keys.functions.add(library)
                reply.bulk(library.name)
            },
            Command(
                "function|restore",
                since: "7.0.0",
                arity: -3,
                flags: [.write, .denyoom, .noscript],
                tips: toShards,
                summary: "Adds the libraries of a dump.",
                level: FeatureLevel.scripting
            ) { (keys, call, reply) throws(CommandError) in try keys.restoreFunctions(call, &reply) },
        ]
    }

    private static var reading: [Command] {
        [
            Command(
                "function|dump",
                since: "7.0.0",
                arity: 2,
                flags: [.noscript],
                summary: "Returns all libraries as one payload.",
                level: FeatureLevel.scripting
            ) { (keys, _, reply) in reply.bulk(RedisDump.encode(libraries: keys.functions.all.map(\.source))) },
            .help("function", since: "7.0.0", categories: [.slow, .scripting], level: FeatureLevel.scripting) {
                _,
                _,
                reply in
                reply.help("FUNCTION", help)
            },
            Command(
                "function|kill",
                since: "7.0.0",
                arity: 2,
                flags: [.noscript, .allowBusy],
                tips: "request_policy:all_shards response_policy:one_succeeded",
                summary: "Never finds a running function, because nothing else happens while one runs.",
                level: FeatureLevel.scripting
            ) { (_, _, _) throws(CommandError) in throw .message("NOTBUSY No scripts in execution right now.") },
            Command(
                "function|list",
                since: "7.0.0",
                arity: -2,
                flags: [.noscript],
                tips: "nondeterministic_output_order",
                summary: "Lists libraries and their functions.",
                level: FeatureLevel.scripting
            ) { (keys, call, reply) throws(CommandError) in try keys.listFunctions(call, &reply) },
            Command(
                "function|stats",
                since: "7.0.0",
                arity: 2,
                flags: [.noscript, .allowBusy],
                tips: "nondeterministic_output request_policy:all_shards response_policy:special",
                summary: "Counts libraries and functions.",
                level: FeatureLevel.scripting
            ) { (keys, _, reply) in
                reply.map(2)
                reply.bulk("running_script")
                reply.null()
                reply.bulk("engines")
                reply.map(1)
                reply.bulk("LUA")
                reply.map(2)
                reply.bulk("libraries_count")
                reply.integer(keys.functions.all.count)
                reply.bulk("functions_count")
                reply.integer(keys.functions.functionCount)
            },
        ]
    }

    static func wrongCount(_ subcommand: String) -> CommandError {
        .message("ERR unknown subcommand or wrong number of arguments for '\(subcommand)'. Try FUNCTION HELP.")
    }

    private static let help = [
        "LOAD [REPLACE] <FUNCTION CODE>", "    Create a new library with the given library name and code.",
        "DELETE <LIBRARY NAME>", "    Delete the given library.", "LIST [LIBRARYNAME PATTERN] [WITHCODE]",
        "    Return general information on all the libraries:", "    * Library name",
        "    * The engine used to run the Library", "    * Library description", "    * Functions list",
        "    * Library code (if WITHCODE is given)",
        "    It also possible to get only function that matches a pattern using LIBRARYNAME argument.", "STATS",
        "    Return information about the current function running:", "    * Function name",
        "    * Command used to run the function", "    * Duration in MS that the function is running",
        "    If no function is running, return nil", "    In addition, returns a list of available engines.", "KILL",
        "    Kill the current running function.", "FLUSH [ASYNC|SYNC]", "    Delete all the libraries.",
        "    When called without the optional mode argument, the behavior is determined by the",
        "    lazyfree-lazy-user-flush configuration directive. Valid modes are:",
        "    * ASYNC: Asynchronously flush the libraries.", "    * SYNC: Synchronously flush the libraries.", "DUMP",
        "    Return a serialized payload representing the current libraries, can be restored using FUNCTION RESTORE "
            + "command",
        "RESTORE <PAYLOAD> [FLUSH|APPEND|REPLACE]",
        "    Restore the libraries represented by the given payload, it is possible to give a restore policy to",
        "    control how to handle existing libraries (default APPEND):", "    * FLUSH: delete all existing libraries.",
        "    * APPEND: appends the restored libraries to the existing libraries. On collision, abort.",
        "    * REPLACE: appends the restored libraries to the existing libraries, On collision, replace the old",
        "      libraries with the new libraries (notice that even on this option there is a chance of failure",
        "      in case of functions name collision with another library).",
    ]
}

extension Keyspace {
    /// Runs the code of a library, which registers its functions.
    fileprivate mutating func load(_ source: [UInt8]) throws(CommandError) -> FunctionLibraries.Library {
        let header = try FunctionLibraries.Header(source)
        let engine = scriptEngine()
        let code = try engine.library(source)
        let functions: [FunctionLibraries.Function]
        do throws(LuaError) {
            functions = try engine.functions(of: code, seed: random.next())
        } catch {
            let text = String(decoding: ScriptResultWriter.text(of: error), as: UTF8.self)
            let end = error.cause == .script ? "" : " (FUNCTION LOAD timeout)"
            throw .message("ERR Error registering functions: \(text)\(end)")
        }
        guard !functions.isEmpty else { throw .message("ERR No functions registered") }
        return FunctionLibraries.Library(name: header.name, source: source, functions: functions)
    }

    /// FCALL and FCALL_RO.
    ///
    /// The library's code runs before each call. What a function leaves in a local variable of its library is therefore
    /// gone at the next call, on every replica.
    fileprivate mutating func callFunction(
        _ call: Call,
        isReadOnly: Bool,
        _ reply: inout RESPWriter
    ) throws(CommandError) {
        guard let (library, function) = functions.find(call[1].owned) else { throw .message("ERR Function not found") }
        guard let count = Decimal.integer(call[2]) else { throw .message("ERR Bad number of keys provided") }
        guard count <= call.count - 3 else {
            throw .message("ERR Number of keys can't be greater than number of args")
        }
        guard count >= 0 else { throw .message("ERR Number of keys can't be negative") }
        try check(function.flags, isReadOnly: isReadOnly)
        let engine = scriptEngine()
        let code = try engine.library(library.source)
        let seed = drawScriptSeed()
        let place = ScriptResultWriter.Place(function: function.name)
        let isReadOnly = isReadOnly || function.flags.contains(.noWrites)
        let input = scriptInput(of: call)
        let limits = scriptLimits
        defer { engine.noteRun(call, input, isFunction: true) }
        try run(engine, call.database, isReadOnly: isReadOnly, mayExceedMemory: true, place, &reply) {
            (run) throws(LuaError) in
            try engine.call(function.name, of: code, call, keys: Int(count), limits: limits, seed: seed, run)
        }
    }

    /// FUNCTION LIST [LIBRARYNAME pattern] [WITHCODE]
    fileprivate func listFunctions(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        var (pattern, showsCode): (Glob?, Bool) = (nil, false)
        var index = 2
        while index < call.count {
            if !showsCode, call.isWord(index, "withcode") {
                showsCode = true
            } else if pattern == nil, call.isWord(index, "libraryname") {
                index += 1
                guard index < call.count else { throw .message("ERR library name argument was not given") }
                pattern = Glob(call[index].owned)
            } else {
                throw .message("ERR Unknown argument \(String(decoding: call[index], as: UTF8.self))")
            }
            index += 1
        }
        let shown = functions.all.filter { pattern?.matches($0.name) ?? true }
        reply.array(shown.count)
        for library in shown {
            reply.map(showsCode ? 4 : 3)
            reply.bulk("library_name")
            reply.bulk(library.name)
            reply.bulk("engine")
            reply.bulk("LUA")
            reply.bulk("functions")
            reply.array(library.functions.count)
            for function in library.functions {
                reply.map(3)
                reply.bulk("name")
                reply.bulk(function.name)
                reply.bulk("description")
                if let description = function.description { reply.bulk(description) } else { reply.null() }
                reply.bulk("flags")
                reply.set(function.flags.words.count)
                for word in function.flags.words { reply.simple(word) }
            }
            if showsCode {
                reply.bulk("library_code")
                reply.bulk(library.source)
            }
        }
    }

    /// FUNCTION RESTORE payload [FLUSH | APPEND | REPLACE]. Either all libraries are added or none.
    fileprivate mutating func restoreFunctions(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        guard call.count <= 4 else { throw FunctionCommands.wrongCount("restore") }
        let (flushes, replaces) = (call.isWord(3, "flush"), call.isWord(3, "replace"))
        guard call.count == 3 || flushes || replaces || call.isWord(3, "append") else {
            throw .message("ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.")
        }
        guard RedisDump.isIntact(call[2].owned, level: level) else {
            throw .message("ERR DUMP payload version or checksum are wrong")
        }
        var restored = flushes ? FunctionLibraries() : functions
        for source in try RedisDump.libraries(of: call[2].owned) {
            let library = try load(source)
            if !replaces, restored.contains(library.name) {
                throw .message("ERR Library \(String(decoding: library.name, as: UTF8.self)) already exists")
            }
            try restored.add(library)
        }
        functions = restored
        reply.ok()
    }
}

extension RedisDump {
    /// The opcode that precedes each library (`RDB_OPCODE_FUNCTION2`).
    private static let libraryOpcode: UInt8 = 245

    static func encode(libraries: [[UInt8]]) -> [UInt8] {
        var writer = RDBWriter()
        for source in libraries {
            writer.bytes.append(libraryOpcode)
            writer.string(source)
        }
        return sealed(writer.bytes)
    }

    static func libraries(of payload: [UInt8]) throws(CommandError) -> [[UInt8]] {
        var reader = RDBReader(payload.dropLast(10), limit: FunctionLibraries.bytesMax)
        var libraries: [[UInt8]] = []
        while !reader.isAtEnd {
            guard reader.byte() == libraryOpcode else { throw .message("ERR given type is not a function") }
            guard let source = reader.string() else {
                throw .message("ERR failed loading the given functions payload")
            }
            libraries.append(source)
        }
        return libraries
    }
}
