/// A stack of values with the functions that run on it. Every run has one, and each `coroutine.create` makes another.
struct Coroutine {
    /// With the names that scripts see.
    enum Status: String {
        case suspended, running
        /// It has resumed another one.
        case normal
        case dead
    }

    /// A function that runs, or waits for one that it has called.
    struct Frame {
        /// Nil for a native function that calls back. Others have no frame.
        var closure: UnsafeMutablePointer<Function.ClosureBody>?
        /// The next instruction; nil if `closure` is.
        var next: UnsafePointer<Instruction>?
        /// Where the results go.
        var function: Int
        /// The slot of register 0.
        var base: Int
        /// The slot after the last register.
        var end: Int
        /// -1: all.
        var wanted: Int32
        /// Functions that this one has replaced.
        var tailCalls: Int32 = 0
        /// The interpreter's loop ends with this frame.
        var isLast: Bool
    }

    struct Body {
        var header: ObjectHeader
        /// For `tostring`; 0: not assigned yet.
        var name = 0
        let heap: Heap
        var status = Status.suspended
        /// Values up to `count` are valid. The memory after them is not initialized.
        var stack: UnsafeMutablePointer<LuaValue>
        var count: Int
        var capacity: Int
        /// The end of the arguments or results of a native function, or of a list of unknown length.
        var top = 0
        var frames: UnsafeMutablePointer<Frame>
        var frameCount = 0
        var frameCapacity: Int
        /// The topmost variable that a closure uses.
        var upvalues: UnsafeMutablePointer<Upvalue.Body>?
        /// Native functions and metamethods that wait for a function on this stack. It cannot yield meanwhile.
        var nativeCalls = 0
        /// The start of the values that it yielded. They extend to `top`.
        var yielded = 0
        /// The coroutine that has resumed this one.
        var resumer: UnsafeMutablePointer<Body>?
    }

    let body: UnsafeMutablePointer<Body>

    init(body: UnsafeMutablePointer<Body>) { self.body = body }

    /// Creates a coroutine that runs `function`.
    init(of function: LuaValue, in heap: Heap) {
        let (raw, header) = heap.allocate(MemoryLayout<Body>.size, .coroutine)
        body = raw.assumingMemoryBound(to: Body.self)
        initialize(header, heap, capacity: 64, frameCapacity: 4)
        countStorage()
        body.pointee.stack[0] = function
        body.pointee.top = 1
    }

    private static let mainCapacity = 1024
    private static let mainFrameCapacity = 32

    /// Creates the coroutine that all runs of an interpreter begin with. `heap` is for their values.
    init(forRunsIn heap: Heap, ownedBy owner: Heap) {
        var (raw, header) = owner.allocate(MemoryLayout<Body>.size, .coroutine)
        header.mark = .permanent
        body = raw.assumingMemoryBound(to: Body.self)
        initialize(header, heap, capacity: Coroutine.mainCapacity, frameCapacity: Coroutine.mainFrameCapacity)
    }

    private func initialize(_ header: ObjectHeader, _ heap: Heap, capacity: Int, frameCapacity: Int) {
        body.initialize(
            to: Body(
                header: header,
                heap: heap,
                stack: .allocate(capacity: capacity),
                count: 0,
                capacity: capacity,
                frames: .allocate(capacity: frameCapacity),
                frameCapacity: frameCapacity
            )
        )
        initialize(to: 64)
    }

    private var size: Int {
        body.pointee.capacity * MemoryLayout<LuaValue>.stride + body.pointee.frameCapacity * MemoryLayout<Frame>.stride
    }

    /// Adds the memory of the stack to that of the heap. `freeStorage` subtracts it.
    func countStorage() { body.pointee.heap.body.pointee.bytes += size }

    func freeStorage() {
        body.pointee.heap.body.pointee.bytes -= size
        body.pointee.stack.deallocate()
        body.pointee.frames.deallocate()
    }

    /// Prepares the main coroutine for the next run. The values of the last one are not valid any more.
    func reset() {
        if body.pointee.capacity > Coroutine.mainCapacity || body.pointee.frameCapacity > Coroutine.mainFrameCapacity {
            // Only what it has grown by is counted.
            freeStorage()
            body.pointee.capacity = Coroutine.mainCapacity
            body.pointee.frameCapacity = Coroutine.mainFrameCapacity
            countStorage()
            body.pointee.stack = .allocate(capacity: Coroutine.mainCapacity)
            body.pointee.frames = .allocate(capacity: Coroutine.mainFrameCapacity)
        }
        body.pointee.status = .running
        body.pointee.frameCount = 0
        body.pointee.top = 0
        body.pointee.upvalues = nil
        body.pointee.nativeCalls = 0
        body.pointee.count = 0
        initialize(to: 64)
    }

    private func initialize(to count: Int) {
        let old = body.pointee.count
        (body.pointee.stack + old).initialize(repeating: .nil, count: count - old)
        body.pointee.count = count
    }

    // MARK: Growing

    /// Makes slots up to `needed` valid. The stack may move.
    @inline(never)
    func grow(to needed: Int) {
        if needed <= body.pointee.capacity { return initialize(to: min(body.pointee.capacity, needed * 2)) }
        let old = body.pointee.stack
        let capacity = needed * 2
        let stack = UnsafeMutablePointer<LuaValue>.allocate(capacity: capacity)
        stack.update(from: old, count: body.pointee.count)
        var upvalue = body.pointee.upvalues
        while let open = upvalue {
            open.pointee.location = stack + (open.pointee.location - old)
            upvalue = open.pointee.below
        }
        old.deallocate()
        body.pointee.heap.body.pointee.bytes += (capacity - body.pointee.capacity) * MemoryLayout<LuaValue>.stride
        body.pointee.stack = stack
        body.pointee.capacity = capacity
        initialize(to: capacity)
    }

    @inline(never)
    func growFrames(by growth: Int) {
        let old = body.pointee.frames
        let capacity = body.pointee.frameCapacity + growth
        let frames = UnsafeMutablePointer<Frame>.allocate(capacity: capacity)
        frames.update(from: old, count: body.pointee.frameCount)
        old.deallocate()
        body.pointee.heap.body.pointee.bytes += growth * MemoryLayout<Frame>.stride
        body.pointee.frames = frames
        body.pointee.frameCapacity = capacity
    }

    // MARK: Upvalues

    /// Returns the upvalue of a slot in the stack. Closures that use the same variable share it.
    func upvalue(at place: Int) -> UnsafeMutablePointer<Upvalue.Body> {
        let location = body.pointee.stack + place
        var above: UnsafeMutablePointer<Upvalue.Body>?
        var next = body.pointee.upvalues
        while let open = next, open.pointee.location >= location {
            if open.pointee.location == location { return open }
            above = open
            next = open.pointee.below
        }
        let upvalue = Upvalue.open(location, of: body, above: next, in: body.pointee.heap)
        if let above { above.pointee.below = upvalue } else { body.pointee.upvalues = upvalue }
        return upvalue
    }

    @inline(__always)
    func closeUpvalues(from place: Int) {
        if body.pointee.upvalues != nil { closeOpenUpvalues(from: place) }
    }

    @inline(never)
    private func closeOpenUpvalues(from place: Int) {
        let location = body.pointee.stack + place
        while let open = body.pointee.upvalues, open.pointee.location >= location {
            body.pointee.upvalues = open.pointee.below
            Upvalue.close(open)
        }
    }

    // MARK: Collecting

    func reachContent(_ heap: Heap) {
        var end = body.pointee.top
        if body.pointee.frameCount > 0 { end = max(end, body.pointee.frames[body.pointee.frameCount - 1].end) }
        end = min(end, body.pointee.count)
        for place in 0..<end { heap.reach(body.pointee.stack[place]) }
        // Values left by finished functions may be freed now, so clear them to avoid dangling references.
        for place in end..<body.pointee.count { body.pointee.stack[place] = .nil }
        for index in 0..<body.pointee.frameCount {
            if let closure = body.pointee.frames[index].closure { heap.reach(LuaValue(Function(body: closure))) }
        }
        var upvalue = body.pointee.upvalues
        while let open = upvalue {
            heap.reach(UnsafeMutableRawPointer(open).assumingMemoryBound(to: ObjectHeader.self))
            upvalue = open.pointee.below
        }
        if let resumer = body.pointee.resumer { heap.reach(LuaValue(Coroutine(body: resumer))) }
    }
}
