extension Machine {
    /// Native functions may push this many values without growing the stack.
    private static let spare = 20
    /// The base cost of a native call, in addition to what the function charges itself.
    private static let nativeCost = 10

    // MARK: Functions of scripts

    /// Creates a frame for a closure at `place`, whose arguments go up to the top of the stack.
    @inline(__always)
    func enter(
        _ closure: UnsafeMutablePointer<Function.ClosureBody>,
        at place: Int,
        wanted: Int32,
        isLast: Bool,
        tailCalls: Int32 = 0
    ) throws(LuaError) {
        let prototype = closure.pointee.prototype
        let coroutine = coroutine
        var base = place + 1
        let parameterCount = prototype.pointee.parameterCount
        let top = coroutine.pointee.top
        if prototype.pointee.hasVarargs { base = max(top, base + parameterCount) }
        let end = base + prototype.pointee.registerCount
        if end + Machine.spare > coroutine.pointee.count { Coroutine(body: coroutine).grow(to: end + Machine.spare) }
        let stack = coroutine.pointee.stack
        // Parameters without an argument are nil.
        var missing = top
        while missing < place + 1 + parameterCount {
            stack[missing] = .nil
            missing += 1
        }
        if prototype.pointee.hasVarargs {
            // The extra arguments stay below the registers.
            for index in 0..<parameterCount { stack[base + index] = stack[place + 1 + index] }
        }
        try charge(prototype.pointee.codeCount)
        let count = coroutine.pointee.frameCount
        if count == coroutine.pointee.frameCapacity { try growFrames() }
        (coroutine.pointee.frames + count).initialize(
            to: Coroutine.Frame(
                closure: closure,
                next: prototype.pointee.code,
                function: place,
                base: base,
                end: end,
                wanted: wanted,
                tailCalls: tailCalls,
                isLast: isLast
            )
        )
        coroutine.pointee.frameCount = count + 1
    }

    /// All coroutines that wait for each other count together.
    @inline(never)
    private func growFrames() throws(LuaError) {
        var depth = 0
        var next: UnsafeMutablePointer<Coroutine.Body>? = coroutine
        while let current = next {
            depth += current.pointee.frameCount
            next = current.pointee.resumer
        }
        let left = state.pointee.limits.depth - depth
        if left <= 0 { throw exceeded(.depth) }
        Coroutine(body: coroutine).growFrames(by: min(left, coroutine.pointee.frameCapacity))
    }

    /// Ends the running function with `count` results. Returns true if the interpreter's loop ends with it.
    @inline(__always)
    func leave(_ results: UnsafeMutablePointer<LuaValue>, _ count: Int) -> Bool {
        let coroutine = coroutine
        let frame = frame
        Coroutine(body: coroutine).closeUpvalues(from: frame.pointee.function)
        coroutine.pointee.frameCount -= 1
        deliver(results, count, to: frame.pointee.function, wanted: Int(frame.pointee.wanted))
        return frame.pointee.isLast
    }

    /// Moves results to where the caller expects them: `wanted` of them, or all up to the top of the stack.
    @inline(__always)
    private func deliver(_ results: UnsafeMutablePointer<LuaValue>, _ count: Int, to place: Int, wanted: Int) {
        let target = stack + place
        if wanted == 1 {
            target.pointee = count > 0 ? results.pointee : .nil
            return
        }
        let moved = wanted < 0 ? count : min(count, wanted)
        for index in 0..<moved { target[index] = results[index] }
        if wanted < 0 {
            top = place + count
        } else if moved < wanted {
            for index in moved..<wanted { target[index] = .nil }
        }
    }

    // MARK: Other functions

    /// Calls whatever is at `place`. Returns true if that has made a frame, which is still to run.
    func callOther(at place: Int, wanted: Int32, isLast: Bool = false) throws(LuaError) -> Bool {
        let function = stack[place]
        guard function.isFunction else {
            try insertCallMetamethod(at: place)
            return try callOther(at: place, wanted: wanted, isLast: isLast)
        }
        if function.asFunction.isClosure {
            try enter(function.asFunction.closure, at: place, wanted: wanted, isLast: isLast)
            return true
        }
        let first = place + 1
        let end = top
        state.pointee.budget &-= Machine.nativeCost
        if end + Machine.spare > coroutine.pointee.count {
            Coroutine(body: coroutine).grow(to: end + Machine.spare)
        }
        try function.asFunction.native.pointee.native(LuaCall(machine: self, first: first, count: end - first))
        deliver(stack + end, top - end, to: place, wanted: Int(wanted))
        try collectIfDue()
        return false
    }

    /// Puts the `__call` metamethod of the value at `place` before it, which becomes the first argument.
    private func insertCallMetamethod(at place: Int) throws(LuaError) {
        let value = stack[place]
        let method = metamethod(value, state.pointee.names.call)
        guard method.isFunction else { throw callError(value, at: place) }
        push(.nil)
        var index = top - 1
        while index > place {
            stack[index] = stack[index - 1]
            index -= 1
        }
        stack[place] = method
    }

    /// Calls the value at `place` in place of the running function. Returns true if there is a new frame.
    func replace(at place: Int) throws(LuaError) -> Bool {
        if !stack[place].isFunction { try insertCallMetamethod(at: place) }
        guard stack[place].asFunction.isClosure else { return try callOther(at: place, wanted: -1) }
        let old = frame.pointee
        Coroutine(body: coroutine).closeUpvalues(from: old.function)
        let count = top - place
        for index in 0..<count { stack[old.function + index] = stack[place + index] }
        top = old.function + count
        coroutine.pointee.frameCount -= 1
        try enter(
            stack[old.function].asFunction.closure,
            at: old.function,
            wanted: old.wanted,
            isLast: old.isLast,
            tailCalls: old.tailCalls &+ 1
        )
        return true
    }

    /// Calls the value at `place` from Swift, and returns when it has returned. Its results are then at `place`.
    func call(at place: Int, results wanted: Int32, fromNative isNative: Bool = true) throws(LuaError) {
        let state = state
        state.pointee.nativeDepth += 1
        if state.pointee.nativeDepth >= Machine.nativeDepthMax { throw error("C stack overflow") }
        let coroutine = coroutine
        coroutine.pointee.nativeCalls += 1
        if isNative { try markNative() }
        if try callOther(at: place, wanted: wanted, isLast: true) { try execute() }
        if isNative { coroutine.pointee.frameCount -= 1 }
        coroutine.pointee.nativeCalls -= 1
        state.pointee.nativeDepth -= 1
    }

    /// Notes that a native function calls back, for the positions of errors.
    private func markNative() throws(LuaError) {
        let count = coroutine.pointee.frameCount
        if count == coroutine.pointee.frameCapacity { try growFrames() }
        (coroutine.pointee.frames + count).initialize(
            to: Coroutine.Frame(function: top, base: top, end: top, wanted: 0, isLast: false)
        )
        coroutine.pointee.frameCount = count + 1
    }

    /// Gives a function the results of its call of `yield`, so that it can go on.
    func finishYield(_ results: UnsafeMutablePointer<LuaValue>, _ count: Int) throws(LuaError) {
        let instruction = frame.pointee.next.unsafelyUnwrapped[-1]
        let isIterator = instruction.opcode == .callIterator
        let place = frame.pointee.base + Int(instruction.a) + (isIterator ? 3 : 0)
        if place + count + Machine.spare > coroutine.pointee.count {
            Coroutine(body: coroutine).grow(to: place + count + Machine.spare)
        }
        deliver(results, count, to: place, wanted: instruction.opcode == .tailCall ? -1 : Int(instruction.c))
    }

    // MARK: Closures and extra arguments

    func makeClosure(_ prototype: UnsafePointer<Prototype.Body>) -> LuaValue {
        let function = Function.closure(prototype, in: heap)
        let count = prototype.pointee.upvalueCount
        guard count > 0, let outer = frame.pointee.closure else { return LuaValue(function) }
        for index in 0..<count {
            let source = prototype.pointee.upvalues + index
            function.upvalues[index] =
                source.pointee.isRegister
                ? Coroutine(body: coroutine).upvalue(at: frame.pointee.base + source.pointee.index)
                : Function(body: outer).upvalues[source.pointee.index]
        }
        return LuaValue(function)
    }

    private var varargs: (first: Int, count: Int) {
        let frame = frame.pointee
        let parameterCount = frame.closure.unsafelyUnwrapped.pointee.prototype.pointee.parameterCount
        let first = frame.function + 1 + parameterCount
        return (first, max(0, frame.base - first))
    }

    func loadVarargs(into register: Int, _ wanted: Int) {
        let (first, count) = varargs
        let place = frame.pointee.base + register
        state.pointee.budget &-= count / 4
        let needed = place + (wanted < 0 ? count : wanted)
        if needed + Machine.spare > coroutine.pointee.count {
            Coroutine(body: coroutine).grow(to: needed + Machine.spare)
        }
        deliver(stack + first, count, to: place, wanted: wanted)
    }

    func varargsTable() -> LuaValue {
        let (first, count) = varargs
        let table = heap.table(array: count, entries: 1)
        table.setList(stack + first, count: count, first: 1)
        table[LuaValue(heap.string("n"))] = LuaValue(count)
        return LuaValue(table)
    }
}
