/// Runs scripts, one after the other. The same script with the same arguments gives the same result on every replica,
/// as long as the host's functions do.
///
/// An interpreter keeps its memory from run to run, so a thread has one and uses it for all scripts. It must not be
/// used by two threads at a time, nor by a host function while it runs a script.
package final class LuaInterpreter {
    /// Borrowed until the call that gets them returns.
    package typealias Strings = UnsafeBufferPointer<UnsafeBufferPointer<UInt8>>

    private let environment: LuaEnvironment
    private let machine: Machine
    /// The script of the run, to which its values may refer.
    private var script: LuaScript?
    private let keys: UnsafeMutablePointer<LuaTable.Entry>
    private let arguments: UnsafeMutablePointer<LuaTable.Entry>

    package init(_ environment: LuaEnvironment) {
        self.environment = environment
        let heap = Heap(for: .run)
        let fixed = Heap(for: .interpreter)
        let globals = fixed.table(entries: 64)
        let own = ["KEYS", "ARGV", "_G"].map { fixed.string($0) }
        for name in own { globals[LuaValue(name)] = LuaValue(globals) }
        environment.globals.forEach { key, value in
            globals[key] = value
            return true
        }
        globals.metatable = environment.globalsMetatable
        fixed.freeze()
        guard let keys = globals.find(own[0]), let arguments = globals.find(own[1]) else {
            preconditionFailure("the globals of a run have just been added")
        }
        self.keys = keys
        self.arguments = arguments
        let main = Coroutine(forRunsIn: heap, ownedBy: fixed)
        machine = Machine(state: .allocate(capacity: 1))
        machine.state.initialize(
            to: Machine.State(
                heap: heap,
                fixed: fixed,
                main: main,
                coroutine: main.body,
                globals: globals,
                strings: environment.strings,
                names: environment.names,
                next: environment.next,
                nextIndex: environment.nextIndex
            )
        )
    }

    deinit {
        // The main coroutine belongs to the fixed heap, but its growth is charged to the run's heap.
        machine.state.pointee.main.reset()
        machine.state.pointee.main.countStorage()
        machine.state.pointee.fixed.destroy()
        machine.state.pointee.heap.destroy()
        machine.state.pointee.captures.deallocate()
        machine.state.deinitialize(count: 1)
        machine.state.deallocate()
    }

    /// Runs a script from its beginning, with new global tables `KEYS` and `ARGV`, and returns its first result.
    ///
    /// The result, or the value of the error, is valid until the next call of `run`. Native functions see `host` as
    /// `LuaCall.host`. `math.random` depends on `random`, which is that of a new redis-server if it is not given.
    package func run(
        _ script: LuaScript,
        keys: Strings = Strings(start: nil, count: 0),
        arguments: Strings = Strings(start: nil, count: 0),
        limits: LuaLimits = LuaLimits(),
        random: UInt64 = 0x1234_abcd_330e,
        host: UnsafeMutableRawPointer? = nil
    ) throws(LuaError) -> LuaValue {
        let state = machine.state
        state.pointee.main.reset()
        state.pointee.heap.reset(limit: limits.bytes)
        state.pointee.coroutine = state.pointee.main.body
        state.pointee.limits = limits
        state.pointee.budget = limits.instructions
        state.pointee.nativeDepth = 0
        state.pointee.isYielding = false
        state.pointee.random = ScriptRandom(state: random)
        if !state.pointee.scripts.isEmpty { state.pointee.scripts = [] }
        if !state.pointee.kept.isEmpty { state.pointee.kept = [] }
        state.pointee.host = host
        // Threads may share the script, and would contend on its reference count.
        if self.script !== script { self.script = script }
        self.keys.pointee.value = try list(keys)
        self.arguments.pointee.value = try list(arguments)
        machine.push(LuaValue(Function.closure(script.main.body, in: state.pointee.heap)))
        return try call()
    }

    /// Calls a function that the current run has returned, or that a native function has kept (`LuaCall.keep`), in the
    /// same run and with what its limits have left. Its arguments are two tables, as for functions in Redis.
    package func call(
        _ function: LuaValue,
        keys: Strings,
        arguments: Strings
    ) throws(LuaError) -> LuaValue {
        machine.push(function)
        machine.push(try list(keys))
        machine.push(try list(arguments))
        return try call()
    }

    /// Instructions that the current run has counted.
    package var usedInstructions: Int { machine.state.pointee.limits.instructions - machine.state.pointee.budget }

    /// Calls the function at the bottom of the stack.
    private func call() throws(LuaError) -> LuaValue {
        let mark = Machine.Mark.start
        do throws(LuaError) {
            if try machine.callOther(at: 0, wanted: 1, isLast: true) { try machine.execute() }
        } catch {
            // A limit may have been exceeded inside a coroutine, so switch back to the main one.
            machine.state.pointee.coroutine = machine.state.pointee.main.body
            machine.restore(mark)
            throw error
        }
        machine.top = 0
        return machine.stack[0]
    }

    private func list(_ strings: Strings) throws(LuaError) -> LuaValue {
        let heap = machine.heap
        let table = heap.table(array: strings.count)
        for string in strings {
            try machine.reserve(string.count)
            table.append(LuaValue(heap.string(string)))
        }
        return LuaValue(table)
    }
}
