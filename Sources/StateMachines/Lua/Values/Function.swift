/// A function: a closure of a script, or a native function of the host or the library.
struct Function {
    /// Followed by one reference to an upvalue for each that the prototype names.
    struct ClosureBody {
        var header: ObjectHeader
        /// For `tostring`; 0: not assigned yet.
        var name = 0
        /// The script that it belongs to lives as long as the run.
        let prototype: UnsafePointer<Prototype.Body>
    }

    struct NativeBody {
        var header: ObjectHeader
        /// For `tostring`; 0: not assigned yet.
        var name = 0
        /// What a function of a run keeps for itself, such as the coroutine of `coroutine.wrap`.
        var kept: LuaValue
        let native: LuaNative
    }

    let body: UnsafeMutableRawPointer

    @inline(__always)
    init(body: UnsafeMutableRawPointer) { self.body = body }

    @inline(__always)
    var isClosure: Bool { body.assumingMemoryBound(to: ObjectHeader.self).pointee.kind == .closure }

    @inline(__always)
    var closure: UnsafeMutablePointer<ClosureBody> { body.assumingMemoryBound(to: ClosureBody.self) }
    @inline(__always)
    var native: UnsafeMutablePointer<NativeBody> { body.assumingMemoryBound(to: NativeBody.self) }

    @inline(__always)
    var upvalues: UnsafeMutablePointer<UnsafeMutablePointer<Upvalue.Body>> {
        UnsafeMutableRawPointer(closure + 1).assumingMemoryBound(to: UnsafeMutablePointer<Upvalue.Body>.self)
    }

    static func closureSize(_ raw: UnsafeMutableRawPointer) -> Int {
        closureSize(upvalues: raw.assumingMemoryBound(to: ClosureBody.self).pointee.prototype.pointee.upvalueCount)
    }

    private static func closureSize(upvalues: Int) -> Int {
        MemoryLayout<ClosureBody>.stride + upvalues * MemoryLayout<UnsafeMutableRawPointer>.stride
    }

    /// Drops what the native function has captured, and returns the size of its object.
    static func freeNative(_ raw: UnsafeMutableRawPointer) -> Int {
        raw.assumingMemoryBound(to: NativeBody.self).deinitialize(count: 1)
        return MemoryLayout<NativeBody>.size
    }

    func reachContent(_ heap: Heap) {
        guard isClosure else { return heap.reach(native.pointee.kept) }
        for index in 0..<closure.pointee.prototype.pointee.upvalueCount {
            heap.reach(UnsafeMutableRawPointer(upvalues[index]).assumingMemoryBound(to: ObjectHeader.self))
        }
    }

    /// Returns a closure whose upvalues the caller sets.
    static func closure(_ prototype: UnsafePointer<Prototype.Body>, in heap: Heap) -> Function {
        let (raw, header) = heap.allocate(closureSize(upvalues: prototype.pointee.upvalueCount), .closure)
        raw.assumingMemoryBound(to: ClosureBody.self).initialize(to: ClosureBody(header: header, prototype: prototype))
        return Function(body: raw)
    }

    static func native(_ native: @escaping LuaNative, keeping kept: LuaValue = .nil, in heap: Heap) -> Function {
        let (raw, header) = heap.allocate(MemoryLayout<NativeBody>.size, .native)
        raw.assumingMemoryBound(to: NativeBody.self)
            .initialize(to: NativeBody(header: header, kept: kept, native: native))
        return Function(body: raw)
    }
}

/// A local variable that closures use. It is in the stack as long as its block runs, and moves into this object
/// afterwards.
enum Upvalue {
    struct Body {
        var header: ObjectHeader
        var location: UnsafeMutablePointer<LuaValue>
        /// The coroutine whose stack has the variable. Nil once the variable is here.
        var owner: UnsafeMutablePointer<Coroutine.Body>?
        /// The open upvalue of the same coroutine that is next below in the stack.
        var below: UnsafeMutablePointer<Body>?
    }

    static let size = MemoryLayout<Body>.stride + MemoryLayout<LuaValue>.size

    static func open(
        _ location: UnsafeMutablePointer<LuaValue>,
        of owner: UnsafeMutablePointer<Coroutine.Body>,
        above below: UnsafeMutablePointer<Body>?,
        in heap: Heap
    ) -> UnsafeMutablePointer<Body> {
        let (raw, header) = heap.allocate(size, .upvalue)
        let upvalue = raw.assumingMemoryBound(to: Body.self)
        upvalue.initialize(to: Body(header: header, location: location, owner: owner, below: below))
        return upvalue
    }

    static func close(_ upvalue: UnsafeMutablePointer<Body>) {
        let own = UnsafeMutableRawPointer(upvalue + 1).assumingMemoryBound(to: LuaValue.self)
        own.pointee = upvalue.pointee.location.pointee
        upvalue.pointee.location = own
        upvalue.pointee.owner = nil
        upvalue.pointee.below = nil
    }

    static func reachContent(_ upvalue: UnsafeMutablePointer<Body>, _ heap: Heap) {
        heap.reach(upvalue.pointee.location.pointee)
        // Its stack has the variable.
        if let owner = upvalue.pointee.owner { heap.reach(LuaValue(Coroutine(body: owner))) }
    }
}
