import Lua
import Primitives

/// A keyspace's Lua interpreter and compiled scripts. None of it is replicated state, and clients cannot see what is in
/// it.
///
/// Copies of a keyspace share it. Only one of them may run or estimate scripts at a time; the copies that other threads
/// encode as snapshots run none.
final class ScriptEngine: @unchecked Sendable {
    /// The size limit for compiled scripts. Above it, all are dropped and recompiled on demand.
    private static let compiledBytesMax = 64 << 20

    /// Running the code of a library only registers its functions.
    private static let loadLimits = LuaLimits(instructions: 10_000_000, bytes: 128 << 20, depth: 16_000)

    /// The feature level, which decides what scripts find in their globals.
    private var level: UInt16
    private(set) var interpreter: LuaInterpreter
    /// A separate interpreter, because libraries get `redis.register_function`, which scripts must not see.
    private var functionInterpreter: LuaInterpreter
    /// The run in progress, to which the functions of `ScriptLibrary` belong.
    let run = UnsafeMutablePointer<ScriptRun>.allocate(capacity: 1)
    private var compiled: [SHA1: CompiledScript] = [:]
    private var compiledBytes = 0
    /// The script last requested by its source. Avoids hashing it when clients repeat the same EVAL.
    private var last: CompiledScript?
    /// Limits what scripts may call. Nil means unrestricted.
    var caller: ScriptCaller?
    /// True if scripts note what they call.
    var reportsCalls = false
    /// Limits what scripts may publish: encoded `ChannelLimits`, borrowed from the batch that is running.
    var channelLimits = BorrowedBytes.nothing
    private var history = ScriptHistory()
    /// The last rules, which most scripts share.
    private var lastCaller: (rules: [[UInt8]], caller: ScriptCaller)?
    /// The last library that was used.
    private var lastLibrary: (source: [UInt8], code: LuaScript)?

    init(level: UInt16) {
        self.level = level
        (interpreter, functionInterpreter) = ScriptLibrary.interpreters(level: level)
        run.initialize(to: ScriptRun())
    }

    deinit {
        run.deinitialize(count: 1)
        run.deallocate()
    }

    /// Follows the rules of this feature level from the next run on.
    func adopt(level: UInt16) {
        guard level != self.level else { return }
        self.level = level
        (interpreter, functionInterpreter) = ScriptLibrary.interpreters(level: level)
        compiled = [:]
        compiledBytes = 0
        last = nil
    }

    /// Limits what scripts may call from here on.
    func limit(to rules: Arguments) {
        if lastCaller?.rules.elementsEqual(rules, by: { $0.equals($1) }) != true {
            lastCaller = (rules.owned, ScriptCaller(rules.owned))
        }
        caller = lastCaller?.caller
    }

    func script(_ source: BorrowedBytes) throws(CommandError) -> CompiledScript {
        if let last, last.source.equals(source) { return last }
        let script = try script(source, SHA1(UnsafeRawBufferPointer(source)))
        last = script
        return script
    }

    func script(_ source: some ByteString, _ digest: SHA1) throws(CommandError) -> CompiledScript {
        if let known = compiled[digest] { return known }
        let script = try CompiledScript(source.owned, digest, level: level)
        if compiledBytes > ScriptEngine.compiledBytesMax {
            compiled = [:]
            compiledBytes = 0
        }
        compiled[digest] = script
        compiledBytes += script.code.byteEstimate
        return script
    }

    /// See `ScriptHistory`.
    var totalEffort: Int { history.totalEffort }
    func isSlow(_ script: BorrowedBytes, _ input: ScriptHistory.Input) -> Bool { history.isSlow(script, input) }

    /// Notes how long the script or function of this call has just taken.
    func noteRun(_ call: Call, _ input: ScriptHistory.Input, isFunction: Bool) {
        let instructions = (isFunction ? functionInterpreter : interpreter).usedInstructions
        history.note(call[1], input, instructions: instructions, visits: run.pointee.visits)
    }

    // MARK: Functions

    func library(_ source: [UInt8]) throws(CommandError) -> LuaScript {
        if let lastLibrary, lastLibrary.source == source { return lastLibrary.code }
        let header = try FunctionLibraries.Header(source)
        do throws(LuaSyntaxError) {
            let code = try LuaScript(Array(source[header.length...]), name: "user_function")
            lastLibrary = (source, code)
            return code
        } catch {
            throw .message("ERR Error compiling function: \(error.message)")
        }
    }

    /// Runs the code of a library, and returns the functions that it registers, sorted by name.
    func functions(of library: LuaScript, seed: UInt64) throws(LuaError) -> [FunctionLibraries.Function] {
        run.pointee.beginLoading()
        defer { run.pointee.end() }
        _ = try functionInterpreter.run(
            library,
            limits: ScriptEngine.loadLimits,
            random: seed,
            host: UnsafeMutableRawPointer(run)
        )
        return run.pointee.registered.map(\.function).sorted { $0.name.lexicographicallyPrecedes($1.name) }
    }

    /// Calls a function of a library.
    func call(
        _ name: [UInt8],
        of library: LuaScript,
        _ call: Call,
        keys count: Int,
        limits: LuaLimits,
        seed: UInt64,
        _ run: UnsafeMutablePointer<ScriptRun>
    ) throws(LuaError) -> LuaValue {
        run.pointee.isLoading = true
        let host = UnsafeMutableRawPointer(run)
        _ = try functionInterpreter.run(library, limits: limits, random: seed, host: host)
        run.pointee.isLoading = false
        // A library that inspects its globals may register other functions than it did at an earlier feature level.
        let function = run.pointee.registered.first { $0.function.name == name }
        return try functionInterpreter.call(
            function?.callback ?? .nil,
            keys: call.arguments.part(3..<3 + count).all,
            arguments: call.arguments.part((3 + count)...).all
        )
    }
}

final class CompiledScript: Sendable {
    let source: [UInt8]
    let digest: SHA1
    let header: ScriptHeader
    let code: LuaScript

    init(_ source: [UInt8], _ digest: SHA1, level: UInt16) throws(CommandError) {
        self.source = source
        self.digest = digest
        header = try ScriptHeader(source, level: level)
        do throws(LuaSyntaxError) {
            code = try LuaScript(header.length == 0 ? source : Array(source[header.length...]))
        } catch {
            throw .message("ERR Error compiling script (new function): \(error.message)")
        }
    }
}
