/// `coroutine`. As in Lua 5.1, a coroutine cannot yield across `pcall`, metamethods and other calls from Swift.
enum CoroutineLibrary {
    static let module = LuaEnvironment.Module(
        "coroutine",
        [
            "create": { call throws(LuaError) in call.return(LuaValue(try create(call))) },
            "resume": { call throws(LuaError) in
                guard let coroutine = call[0].thread else { throw call.argumentError(0, "coroutine expected") }
                try call.machine.resume(coroutine, call, arguments: 1, isProtected: true)
            },
            "running": { call throws(LuaError) in
                let machine = call.machine
                let isMain = machine.coroutine == machine.state.pointee.main.body
                call.return(isMain ? .nil : LuaValue(Coroutine(body: machine.coroutine)))
            },
            "status": { call throws(LuaError) in
                guard let coroutine = call[0].thread else { throw call.argumentError(0, "coroutine expected") }
                call.return(try call.string(coroutine.body.pointee.status.rawValue))
            },
            "wrap": { call throws(LuaError) in
                let coroutine = LuaValue(try create(call))
                call.return(LuaValue(Function.native(resumeWrapped, keeping: coroutine, in: call.machine.heap)))
            },
            "yield": { call throws(LuaError) in try call.machine.yield(call) },
        ]
    )

    private static func create(_ call: LuaCall) throws(LuaError) -> Coroutine {
        guard let function = call[0].function, function.isClosure else {
            throw call.argumentError(0, "Lua function expected")
        }
        return Coroutine(of: call[0], in: call.machine.heap)
    }

    private static func resumeWrapped(_ call: LuaCall) throws(LuaError) {
        guard let coroutine = call.kept.thread else { return assertionFailure("the function has no coroutine") }
        try call.machine.resume(coroutine, call, arguments: 0, isProtected: false)
    }
}

extension Machine {
    /// Runs a coroutine until it yields, returns or fails. With `isProtected`, errors become results.
    fileprivate func resume(
        _ target: Coroutine,
        _ call: LuaCall,
        arguments: Int,
        isProtected: Bool
    ) throws(LuaError) {
        let resumer = coroutine
        let mark = mark
        if let problem = refusal(target) {
            guard isProtected else { throw error(problem) }
            call.return(.false)
            return call.return(try call.string(problem))
        }
        resumer.pointee.status = .normal
        target.body.pointee.status = .running
        target.body.pointee.resumer = resumer
        state.pointee.coroutine = target.body
        state.pointee.nativeDepth += 1
        var failure: LuaError?
        do throws(LuaError) {
            try proceed(target, call, resumer.pointee.stack + call.first + arguments, call.count - arguments)
            target.body.pointee.status = .dead
        } catch {
            if state.pointee.isYielding {
                state.pointee.isYielding = false
                target.body.pointee.status = .suspended
            } else {
                target.body.pointee.status = .dead
                failure = error
            }
        }
        target.body.pointee.resumer = nil
        resumer.pointee.status = .running
        state.pointee.coroutine = resumer
        restore(mark)
        if let failure {
            guard failure.cause == .script else { throw failure }
            guard isProtected else {
                // The position of the caller precedes that of the error.
                guard let text = failure.value.string else { throw failure }
                throw LuaError(try call.string(Array(position(level: 1).utf8) + text.bytes), line: currentLine)
            }
            call.return(.false)
            return call.return(failure.value)
        }
        if isProtected { call.return(.true) }
        for place in target.body.pointee.yielded..<target.body.pointee.top {
            call.return(target.body.pointee.stack[place])
        }
    }

    /// Why a coroutine cannot be resumed.
    private func refusal(_ target: Coroutine) -> String? {
        switch target.body.pointee.status {
        case .dead, .running, .normal: "cannot resume \(target.body.pointee.status.rawValue) coroutine"
        case .suspended: state.pointee.nativeDepth >= Machine.nativeDepthMax ? "C stack overflow" : nil
        }
    }

    /// Gives the arguments to the function of a new coroutine, or else to its `yield`, and runs it to its end.
    private func proceed(
        _ target: Coroutine,
        _ call: LuaCall,
        _ arguments: UnsafeMutablePointer<LuaValue>,
        _ count: Int
    ) throws(LuaError) {
        if target.body.pointee.frameCount == 0 {
            for index in 0..<count { push(arguments[index]) }
            if try callOther(at: 0, wanted: -1, isLast: true) { try execute() }
        } else {
            try finishYield(arguments, count)
            try execute()
        }
        target.body.pointee.yielded = 0
    }

    /// Suspends the running function. `resume` sees the error, and returns the arguments.
    fileprivate func yield(_ call: LuaCall) throws(LuaError) {
        if coroutine == state.pointee.main.body || coroutine.pointee.nativeCalls > 0 {
            throw call.plainError("attempt to yield across metamethod/C-call boundary")
        }
        coroutine.pointee.yielded = call.first
        state.pointee.isYielding = true
        throw LuaError(.nil, line: 0)
    }
}
