import Lua
import Primitives

/// The globals that scripts get in addition to Lua's standard library.
enum ScriptLibrary {
    /// Makes interpreters with the globals of a feature level.
    static func interpreters(level: UInt16) -> (scripts: LuaInterpreter, functions: LuaInterpreter) {
        let (scripts, functions) = level >= FeatureLevel.redis8Commands ? current : beforeRedis8
        return (LuaInterpreter(scripts), LuaInterpreter(functions))
    }

    private static let current = environments(isCurrent: true)
    private static let beforeRedis8 = environments(isCurrent: false)

    private static func environments(isCurrent: Bool) -> (LuaEnvironment, LuaEnvironment) {
        var modules = [
            module(.redis), JSONLibrary.module, MessagePackLibrary.module, StructLibrary.module, BitLibrary.module,
        ]
        if isCurrent { modules += [module(.server), os, FunctionDump.module] }
        let apis: [ScriptAPI] = isCurrent ? [.redis, .server] : [.redis]
        let registration = apis.map { LuaEnvironment.Module($0.rawValue, ["register_function": register]) }
        return (
            LuaEnvironment(modules, globalsHaveMetatable: isCurrent),
            LuaEnvironment(modules + registration, globalsHaveMetatable: isCurrent)
        )
    }

    /// All replicas must read the same clock, so it counts instructions, at 20 ns each.
    private static let os = LuaEnvironment.Module(
        "os",
        ["clock": { call in call.return(LuaValue(Double(call.usedInstructions) / 50e6)) }]
    )

    /// Source: https://redis.io/docs/latest/develop/programmability/lua-api/#redis_object
    private static func module(_ api: ScriptAPI) -> LuaEnvironment.Module {
        LuaEnvironment.Module(
            api.rawValue,
            [
                "call": { call throws(LuaError) in try run(call).pointee.execute(call, api, raises: true) },
                "pcall": { call throws(LuaError) in try run(call).pointee.execute(call, api, raises: false) },
                "error_reply": errorReply,
                "status_reply": statusReply,
                "sha1hex": { call throws(LuaError) in
                    guard call.count == 1 else { throw try failure("wrong number of arguments", call) }
                    let text = call[0].isNumber ? try call.string(0) : call[0].string
                    let digest = text.map { SHA1(UnsafeRawBufferPointer($0.buffer)) } ?? SHA1([])
                    try call.charge((text?.count ?? 0) / 2)
                    call.return(try call.string(digest.hexadecimal))
                },
                "log": { call throws(LuaError) in try log(call, api) },
                "setresp": { call throws(LuaError) in
                    try run(call).pointee.refuseLoading("setresp", call)
                    guard call.count == 1 else { throw try failure("\(api).setresp() requires one argument.", call) }
                    guard let version = call[0].number, version == 2 || version == 3 else {
                        throw try failure("RESP version must be 2 or 3.", call)
                    }
                    run(call).pointee.version = UInt8(version)
                },
                // Every replica runs the whole script, so a script cannot choose what is replicated.
                "replicate_commands": { call in call.return(.true) },
                "set_repl": { call throws(LuaError) in
                    try run(call).pointee.refuseLoading("set_repl", call)
                    guard call.count == 1 else {
                        throw try failure(api.wording("redis.set_repl() requires two arguments."), call)
                    }
                    guard let flags = call[0].number, flags >= 0, flags < 4 else {
                        let names = "REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE"
                        throw try failure("Invalid replication flags. Use \(names).", call)
                    }
                },
                // There is no debugger.
                "breakpoint": { call in call.return(.false) },
                "debug": { _ in },
                "acl_check_cmd": { call throws(LuaError) in
                    guard call.count > 0 else {
                        throw try failure("Please specify at least one argument for this redis lib call", call)
                    }
                    var arguments: [[UInt8]] = []
                    for index in 0..<call.count { arguments.append(try call.string(index).bytes) }
                    guard let isAllowed = run(call).pointee.mayCall(arguments) else {
                        throw try failure("Invalid command passed to \(api).acl_check_cmd()", call)
                    }
                    call.return(isAllowed ? .true : .false)
                },
            ],
            constants: [
                "LOG_DEBUG": .number(0), "LOG_VERBOSE": .number(1), "LOG_NOTICE": .number(2), "LOG_WARNING": .number(3),
                "REPL_NONE": .number(0), "REPL_AOF": .number(1), "REPL_SLAVE": .number(2), "REPL_REPLICA": .number(2),
                "REPL_ALL": .number(3), "REDIS_VERSION": .string(RedisVersion.text),
                "REDIS_VERSION_NUM": .number(RedisVersion.number),
            ]
        )
    }

    private static func run(_ call: LuaCall) -> UnsafeMutablePointer<ScriptRun> {
        guard let host = call.host else { preconditionFailure("the host of a script is its run") }
        return host.assumingMemoryBound(to: ScriptRun.self)
    }

    private static func failure(_ text: String, _ call: LuaCall) throws(LuaError) -> LuaError {
        call.error(try ScriptReplyReader.error(Array("ERR \(text)".utf8), call))
    }

    // MARK: Functions

    /// `register_function(name, callback)`, or with a table of named arguments.
    private static func register(_ call: LuaCall) throws(LuaError) {
        guard run(call).pointee.isLoading else {
            throw call.error("attempt to call field 'register_function' (a nil value)")
        }
        guard call.count == 1 || call.count == 2 else {
            throw try failure("wrong number of arguments to redis.register_function", call)
        }
        var function = FunctionLibraries.Function(name: [], description: nil, flags: [])
        let callback: LuaValue
        if call.count == 1 {
            callback = try readNamed(call, &function)
        } else {
            guard let name = text(call[0]) else {
                throw try failure("first argument to redis.register_function must be a string", call)
            }
            guard call[1].kind == .function else {
                throw try failure("second argument to redis.register_function must be a function", call)
            }
            function.name = name
            callback = call[1]
        }
        guard FunctionLibraries.isName(function.name) else { throw try failure(FunctionLibraries.nameRule, call) }
        guard run(call).pointee.register(function, callback) else {
            throw try failure("Function already exists in the library", call)
        }
        call.keep(callback)
    }

    private static func text(_ value: LuaValue) -> [UInt8]? { value.string?.bytes }

    private static func readNamed(
        _ call: LuaCall,
        _ function: inout FunctionLibraries.Function
    ) throws(LuaError) -> LuaValue {
        guard let table = call[0].table else {
            let text = "is only applicable to Lua table (representing named arguments)."
            throw try failure("calling redis.register_function with a single argument \(text)", call)
        }
        var (name, callback, problem): ([UInt8]?, LuaValue?, String?)
        table.forEach { key, value in
            switch key.string?.text.lowercased() {
            case "function_name":
                name = text(value)
                if name == nil { problem = "function_name argument given to redis.register_function must be a string" }
            case "description":
                function.description = text(value)
                if function.description == nil {
                    problem = "description argument given to redis.register_function must be a string"
                }
            case "callback":
                callback = value
                if value.kind != .function {
                    problem = "callback argument given to redis.register_function must be a function"
                }
            case "flags": problem = readFlags(value, &function)
            case nil: problem = "named argument key given to redis.register_function is not a string"
            default: problem = "unknown argument given to redis.register_function"
            }
            return problem == nil
        }
        if name == nil, problem == nil { problem = "redis.register_function must get a function name argument" }
        if callback == nil, problem == nil { problem = "redis.register_function must get a callback argument" }
        guard problem == nil, let name, let callback else { throw try failure(problem ?? "", call) }
        function.name = name
        return callback
    }

    /// Returns what is wrong with the flags.
    private static func readFlags(_ value: LuaValue, _ function: inout FunctionLibraries.Function) -> String? {
        guard let table = value.table else {
            return "flags argument to redis.register_function must be a table representing function flags"
        }
        var index = 1
        while !table[index].isNil {
            guard let flag = (table[index].string?.text.lowercased()).flatMap({ ScriptFlags($0) }) else {
                return "unknown flag given"
            }
            function.flags.insert(flag)
            index += 1
        }
        return nil
    }

    // MARK: Replies

    private static let wrongArguments = Array("ERR wrong number or type of arguments".utf8)

    /// Adds an error code if the message has none. The message may start with RESP's minus sign.
    private static func errorReply(_ call: LuaCall) throws(LuaError) {
        guard call.count == 1, let string = call[0].string else {
            return call.return(try ScriptReplyReader.error(wrongArguments, call))
        }
        var text = string.bytes
        if text.first == UInt8(ascii: "-") { text.removeFirst() }
        if !text.contains(32) { text = Array("ERR ".utf8) + text }
        while let last = text.last, last == 13 || last == 10 { text.removeLast() }
        call.return(try ScriptReplyReader.error(text, call))
    }

    private static func statusReply(_ call: LuaCall) throws(LuaError) {
        guard call.count == 1, call[0].kind == .string else {
            return call.return(try ScriptReplyReader.error(wrongArguments, call))
        }
        let table = try call.table(entries: 1)
        table[try call.string("ok")] = call[0]
        call.return(LuaValue(table))
    }

    // MARK: Log

    /// Only checks its arguments: every replica would write the line, and again after each restart.
    private static func log(_ call: LuaCall, _ api: ScriptAPI) throws(LuaError) {
        guard call.count >= 2 else { throw try failure("\(api).log() requires two arguments or more.", call) }
        guard let level = call[0].number else {
            throw try failure("First argument must be a number (log level).", call)
        }
        guard level >= 0, level < 4 else { throw try failure(api.wording("Invalid debug level."), call) }
    }
}

/// The two names of the table through which scripts call the server. Scripts may look at error messages, so `redis` has
/// those of Redis, and `server` those of Valkey, which introduced that name.
enum ScriptAPI: String {
    case redis
    case server

    func wording(_ message: String) -> String {
        self == .server ? ScriptAPI.valkeyMessages[message] ?? message : message
    }

    private static let valkeyMessages = [
        "Unknown Redis command called from script": "Unknown command called from script",
        "Wrong number of args calling Redis command from script": "Wrong number of args calling command from script",
        "Lua redis lib command arguments must be strings or integers": "Command arguments must be strings or integers",
        "redis.set_repl() requires two arguments.": "server.set_repl() requires one argument.",
        "Invalid debug level.": "Invalid log level.",
    ]
}

/// The Redis version reported to clients, which use it to decide which commands to send.
package enum RedisVersion {
    package static let text = "7.2.4"
    static let number = Double(0x0007_0204)
}
