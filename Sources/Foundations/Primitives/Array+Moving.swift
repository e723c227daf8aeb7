extension Array {
    /// Moves the elements out in order, and keeps the capacity. A loop would copy each element and destroy it twice.
    @inlinable @inline(__always) package mutating func takeEach(_ body: (consuming Element) -> Void) {
        if count > 1 { withUnsafeMutableBufferPointer { $0.reverse() } }
        while let element = popLast() { body(element) }
    }

    /// Like `removeAll(keepingCapacity: true)`, but without the runtime's generic code, and free for an empty array.
    @inlinable @inline(__always) package mutating func dropEach() { while popLast() != nil {} }
}
