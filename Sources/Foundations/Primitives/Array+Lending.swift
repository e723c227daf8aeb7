extension Array {
    /// Like `forEach`, but without a copy of each element, which for a large enum takes 200 instructions. No other
    /// thread may read the array's storage meanwhile.
    @inlinable @inline(__always)
    package func lendEach(_ body: (Element) -> Void) {
        // The optimizer only omits the copy for an `inout` element. Nothing is written.
        @inline(__always) func lend(_ element: inout Element) { body(element) }
        withUnsafeBufferPointer { elements in
            let elements = UnsafeMutableBufferPointer(mutating: elements)
            for index in elements.indices { lend(&elements[index]) }
        }
    }
}
