/// What every object of a heap begins with.
struct ObjectHeader {
    enum Kind: UInt8 {
        case string, table, closure, native, upvalue, coroutine
    }

    enum Mark: UInt8 {
        /// Not reached yet by the collection that is going on.
        case unreached
        case reached
        /// Shared between runs, and perhaps between threads. It never changes, and is not part of a collection.
        case permanent
    }

    /// The object that was made before.
    var next: UnsafeMutablePointer<ObjectHeader>?
    var kind: Kind
    var mark: Mark = .unreached
    /// Scripts cannot change this table.
    var isReadOnly = false
}

/// What tables, functions and coroutines begin with.
struct NamedObject {
    var header: ObjectHeader
    /// For `tostring`; 0: not assigned yet.
    var name: Int
}

/// The objects of one run. They are freed together at its end, and those that the script cannot reach any more when
/// their bytes have doubled.
///
/// Bytes are counted as they are requested, so every replica counts the same and collects at the same points.
struct Heap {
    /// Objects get numbers for `tostring`, which differ between those of the library, of an interpreter and of a run.
    enum Owner: Int {
        case environment = 0
        case interpreter = 0x10000
        case run = 0x100000
    }

    struct Body {
        let owner: Owner
        var newest: UnsafeMutablePointer<ObjectHeader>?
        var bytes = 0
        /// The next safe point collects if there are more bytes than this.
        var threshold = Heap.firstThreshold
        var limit = Int.max
        /// For `tostring` of tables, functions and coroutines.
        var names: Int
        /// Objects whose references are still to be followed.
        var pending: [UnsafeMutablePointer<ObjectHeader>] = []
        var blocks = BlockPool()
    }

    static let firstThreshold = 1 << 20

    let body: UnsafeMutablePointer<Body>

    init(for owner: Owner) {
        body = .allocate(capacity: 1)
        body.initialize(to: Body(owner: owner, names: owner.rawValue))
    }

    /// The heap must not be used any more.
    func destroy() {
        reset(limit: 0)
        body.pointee.blocks.freeAll()
        body.deinitialize(count: 1)
        body.deallocate()
    }

    // MARK: Making objects

    /// Returns space for an object of `size` bytes, which the caller initializes with the header it gets.
    @inline(__always)
    func allocate(_ size: Int, _ kind: ObjectHeader.Kind) -> (UnsafeMutableRawPointer, ObjectHeader) {
        let raw = body.pointee.blocks.take(size)
        let header = ObjectHeader(next: body.pointee.newest, kind: kind)
        body.pointee.newest = raw.assumingMemoryBound(to: ObjectHeader.self)
        body.pointee.bytes &+= size
        return (raw, header)
    }

    /// Returns a string whose `count` bytes the caller fills before anyone reads it.
    @inline(__always)
    func string(count: Int) -> LuaString {
        let size = MemoryLayout<LuaString.Body>.size + count
        let (raw, header) = allocate(size, .string)
        let string = raw.assumingMemoryBound(to: LuaString.Body.self)
        string.initialize(to: LuaString.Body(header: header, hash: 0, count: count))
        return LuaString(body: string)
    }

    @inline(__always)
    func string(_ bytes: UnsafeBufferPointer<UInt8>) -> LuaString {
        let string = string(count: bytes.count)
        if let source = bytes.baseAddress { string.start.update(from: source, count: bytes.count) }
        return string
    }

    func string(_ bytes: [UInt8]) -> LuaString { bytes.withUnsafeBufferPointer { string($0) } }

    func string(_ text: String) -> LuaString { string(Array(text.utf8)) }

    func table(array: Int = 0, entries: Int = 0) -> LuaTable {
        let (raw, header) = allocate(MemoryLayout<LuaTable.Body>.size, .table)
        let table = raw.assumingMemoryBound(to: LuaTable.Body.self)
        table.initialize(to: LuaTable.Body(header: header, heap: self))
        return LuaTable(body: table, array: array, entries: entries)
    }

    /// Returns the next number for `tostring` of an object.
    func nextName() -> Int {
        body.pointee.names += 1
        return body.pointee.names
    }

    // MARK: Freeing objects

    /// Frees all objects, and sets the limit for the next run.
    func reset(limit: Int) {
        var object = body.pointee.newest
        while let current = object {
            object = current.pointee.next
            free(current) { body.pointee.blocks.keep($0, size: $1) }
        }
        body.pointee.newest = nil
        assert(body.pointee.bytes == 0, "\(body.pointee.bytes) bytes are counted, but there is no object")
        body.pointee.threshold = min(Heap.firstThreshold, limit / 2)
        body.pointee.limit = limit
        body.pointee.names = body.pointee.owner.rawValue
    }

    /// Makes all objects permanent. The caller keeps the heap as long as anyone may use them.
    func freeze() {
        var object = body.pointee.newest
        while let current = object {
            current.pointee.mark = .permanent
            current.pointee.isReadOnly = true
            // Threads share the object, so none of them may compute its hash or its name later.
            let raw = UnsafeMutableRawPointer(current)
            if current.pointee.kind == .string {
                _ = LuaString(body: raw.assumingMemoryBound(to: LuaString.Body.self)).hash
            } else {
                raw.assumingMemoryBound(to: NamedObject.self).pointee.name = nextName()
            }
            object = current.pointee.next
        }
    }

    @inline(__always)
    private func free(_ object: UnsafeMutablePointer<ObjectHeader>, _ release: (UnsafeMutableRawPointer, Int) -> Void) {
        let raw = UnsafeMutableRawPointer(object)
        var size: Int
        switch object.pointee.kind {
        case .string:
            size = MemoryLayout<LuaString.Body>.size + raw.assumingMemoryBound(to: LuaString.Body.self).pointee.count
        case .table:
            size = MemoryLayout<LuaTable.Body>.size
            LuaTable(body: raw.assumingMemoryBound(to: LuaTable.Body.self)).freeStorage(release)
        case .closure: size = Function.closureSize(raw)
        case .native: size = Function.freeNative(raw)
        case .upvalue: size = Upvalue.size
        case .coroutine:
            size = MemoryLayout<Coroutine.Body>.size
            Coroutine(body: raw.assumingMemoryBound(to: Coroutine.Body.self)).freeStorage()
        }
        body.pointee.bytes &-= size
        release(raw, size)
    }

    // MARK: Collecting

    @inline(__always)
    var isCollectionDue: Bool { body.pointee.bytes > body.pointee.threshold }

    /// Notes that the object behind a value is reachable.
    @inline(__always)
    func reach(_ value: LuaValue) {
        if value.isObject { reach(value.object.assumingMemoryBound(to: ObjectHeader.self)) }
    }

    func reach(_ object: UnsafeMutablePointer<ObjectHeader>) {
        guard object.pointee.mark == .unreached else { return }
        object.pointee.mark = .reached
        if object.pointee.kind != .string { body.pointee.pending.append(object) }
    }

    /// Frees everything that cannot be reached from the values that were given to `reach` before.
    func collect() {
        while let object = body.pointee.pending.popLast() {
            let raw = UnsafeMutableRawPointer(object)
            switch object.pointee.kind {
            case .string: break
            case .table: LuaTable(body: raw.assumingMemoryBound(to: LuaTable.Body.self)).reachContent(self)
            case .closure, .native: Function(body: raw).reachContent(self)
            case .upvalue: Upvalue.reachContent(raw.assumingMemoryBound(to: Upvalue.Body.self), self)
            case .coroutine: Coroutine(body: raw.assumingMemoryBound(to: Coroutine.Body.self)).reachContent(self)
            }
        }
        var kept: UnsafeMutablePointer<ObjectHeader>?
        var first: UnsafeMutablePointer<ObjectHeader>?
        var object = body.pointee.newest
        while let current = object {
            object = current.pointee.next
            guard current.pointee.mark == .reached else {
                // Not pooled, so that the address sanitizer notices an object that was collected too early.
                free(current) { block, _ in block.deallocate() }
                continue
            }
            current.pointee.mark = .unreached
            if let kept { kept.pointee.next = current } else { first = current }
            kept = current
        }
        kept?.pointee.next = nil
        body.pointee.newest = first
        let bytes = body.pointee.bytes
        // With a threshold above half of the remaining memory, garbage could make a large native allocation hit the
        // limit.
        body.pointee.threshold = min(
            max(Heap.firstThreshold, bytes * 2),
            bytes + max(0, body.pointee.limit - bytes) / 2
        )
    }
}
