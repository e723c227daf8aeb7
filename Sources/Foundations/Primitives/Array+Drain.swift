extension Array {
    /// Removes all elements and hands them to `body` in order. The capacity is kept.
    ///
    /// The elements are moved. `for` would copy each, and `removeAll` destroy it with the runtime's generic code.
    @inlinable @inline(__always)
    package mutating func drain(_ body: (consuming Element) -> Void) {
        if count > 1 { withUnsafeMutableBufferPointer { $0.reverse() } }
        while !isEmpty { body(removeLast()) }
    }

    /// Like `removeAll(keepingCapacity: true)`, but free for an empty array, and cheaper for a short one.
    @inlinable @inline(__always)
    package mutating func clear() {
        while !isEmpty { removeLast() }
    }
}
