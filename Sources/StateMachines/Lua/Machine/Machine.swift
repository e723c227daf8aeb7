/// The state of an interpreter, without reference counting.
struct Machine {
    struct State {
        let heap: Heap
        /// Where the main coroutine and `globals` are.
        let fixed: Heap
        let main: Coroutine
        var coroutine: UnsafeMutablePointer<Coroutine.Body>
        /// Instructions that are left.
        var budget = 0
        var limits = LuaLimits()
        /// The number of nested Swift calls into scripts, which consume the thread's stack.
        var nativeDepth = 0
        /// True during a yield, which propagates as an error that `resume` catches.
        var isYielding = false
        let globals: LuaTable
        /// The metatable of all strings.
        let strings: LuaTable
        let names: MetamethodNames
        /// What `pairs` and `ipairs` return.
        let next: LuaValue
        let nextIndex: LuaValue
        let captures = UnsafeMutablePointer<PatternMatcher.Capture>.allocate(capacity: PatternMatcher.capturesMax)
        var host: UnsafeMutableRawPointer?
        var random = ScriptRandom(state: 0)
        /// Values that native functions need until the end of the run.
        var kept: [LuaValue] = []
        /// Scripts that this run has compiled, which its closures need.
        var scripts: [LuaScript] = []
    }

    let state: UnsafeMutablePointer<State>

    /// The same as in Lua, where it protects the stack of the thread as well.
    static let nativeDepthMax = 200

    @inline(__always)
    var heap: Heap { state.pointee.heap }
    @inline(__always)
    var coroutine: UnsafeMutablePointer<Coroutine.Body> { state.pointee.coroutine }
    @inline(__always)
    var stack: UnsafeMutablePointer<LuaValue> { coroutine.pointee.stack }

    /// The first free slot of the stack, for native functions and metamethods.
    var top: Int {
        @inline(__always) get { coroutine.pointee.top }
        @inline(__always) nonmutating set { coroutine.pointee.top = newValue }
    }

    @inline(__always)
    func push(_ value: LuaValue) {
        let place = top
        if place >= coroutine.pointee.count { Coroutine(body: coroutine).grow(to: place + 1) }
        stack[place] = value
        top = place + 1
    }

    /// The function of a script that runs, or has called the native function that runs.
    @inline(__always)
    var frame: UnsafeMutablePointer<Coroutine.Frame> {
        coroutine.pointee.frames + (coroutine.pointee.frameCount - 1)
    }

    // MARK: Limits

    @inline(__always)
    func charge(_ instructions: Int) throws(LuaError) {
        assert(instructions >= 0, "work cannot be given back")
        state.pointee.budget &-= instructions
        if state.pointee.budget < 0 { throw exceeded(.instructions) }
    }

    @inline(__always)
    func reserve(_ bytes: Int) throws(LuaError) {
        let left = heap.body.pointee.limit - heap.body.pointee.bytes
        if bytes > left { throw exceeded(.memory) }
    }

    @inline(never)
    func exceeded(_ cause: LuaError.Cause) -> LuaError {
        let text =
            switch cause {
            case .instructions: "the script has executed more than \(state.pointee.limits.instructions) instructions"
            case .memory: "the script needs more than \(state.pointee.limits.bytes) bytes of memory"
            case .depth: "the script has more than \(state.pointee.limits.depth) calls within each other"
            case .script: "error"
            }
        return LuaError(LuaValue(heap.string(position(level: 1) + text)), cause: cause, line: currentLine)
    }

    /// Frees what the script cannot reach any more, if it is time for that.
    @inline(__always)
    func collectIfDue() throws(LuaError) {
        if heap.isCollectionDue { try collect() }
    }

    @inline(never)
    func collect() throws(LuaError) {
        // Each collection looks at every object. Nothing may fail between `reach` and `collect`.
        try charge(heap.body.pointee.bytes / 16)
        state.pointee.main.reachContent(heap)
        Coroutine(body: coroutine).reachContent(heap)
        state.pointee.globals.reachContent(heap)
        for value in state.pointee.kept { heap.reach(value) }
        heap.collect()
        if heap.body.pointee.bytes > heap.body.pointee.limit { throw exceeded(.memory) }
    }

    // MARK: Errors

    /// Level 1 is the function that has called the running native function, level 2 the one that has called that.
    private func frame(level: Int) -> UnsafeMutablePointer<Coroutine.Frame>? {
        var level = level
        var index = coroutine.pointee.frameCount - 1
        while index >= 0 {
            let frame = coroutine.pointee.frames + index
            if level == 1 { return frame }
            level -= 1
            // A function that was replaced by a tail call still counts, but its position is unknown.
            if level <= Int(frame.pointee.tailCalls) { return nil }
            level -= Int(frame.pointee.tailCalls)
            index -= 1
        }
        return nil
    }

    static func line(_ frame: UnsafeMutablePointer<Coroutine.Frame>) -> Int {
        guard let closure = frame.pointee.closure, let next = frame.pointee.next else { return 0 }
        let prototype = closure.pointee.prototype.pointee
        return Int(prototype.owner.takeUnretainedValue().lines[next - 1 - prototype.code])
    }

    /// The line of the innermost function of a script.
    var currentLine: Int {
        var index = coroutine.pointee.frameCount - 1
        while index >= 0 {
            let frame = coroutine.pointee.frames + index
            if frame.pointee.closure != nil { return Machine.line(frame) }
            index -= 1
        }
        return 0
    }

    /// `user_script:1: `, or nothing if the function is native.
    func position(level: Int) -> String {
        guard let frame = frame(level: level), let closure = frame.pointee.closure else { return "" }
        let chunk = closure.pointee.prototype.pointee.owner.takeUnretainedValue().chunk
        return "\(chunk):\(Machine.line(frame)): "
    }

    @inline(never)
    func error(_ text: String, level: Int = 1) -> LuaError {
        LuaError(LuaValue(heap.string(position(level: level) + text)), line: currentLine)
    }

    /// The state to restore when an error is caught.
    struct Mark {
        fileprivate let frames: Int
        fileprivate let top: Int
        fileprivate let nativeDepth: Int
        fileprivate let nativeCalls: Int

        /// Before anything has run.
        static let start = Mark(frames: 0, top: 0, nativeDepth: 0, nativeCalls: 0)
    }

    var mark: Mark {
        Mark(
            frames: coroutine.pointee.frameCount,
            top: top,
            nativeDepth: state.pointee.nativeDepth,
            nativeCalls: coroutine.pointee.nativeCalls
        )
    }

    func restore(_ mark: Mark) {
        Coroutine(body: coroutine).closeUpvalues(from: mark.top)
        coroutine.pointee.frameCount = mark.frames
        top = mark.top
        state.pointee.nativeDepth = mark.nativeDepth
        coroutine.pointee.nativeCalls = mark.nativeCalls
    }
}
