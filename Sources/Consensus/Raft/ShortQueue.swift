/// A queue that is often empty, such as the writes or messages in flight. It is cheaper than a `Deque`, because removed
/// elements stay in their slots until these are reused. Use it only for values without references.
struct ShortQueue<Element: Sendable>: RandomAccessCollection, MutableCollection, Sendable {
    private var slots: [Element] = []
    /// The elements are in `slots[startIndex..<endIndex]`. Adding or removing one invalidates all indices.
    private(set) var startIndex = 0
    private(set) var endIndex = 0

    subscript(position: Int) -> Element {
        @inline(__always) get { slots[position] }
        @inline(__always) set { slots[position] = newValue }
    }

    @inline(__always)
    mutating func append(_ element: Element) {
        if endIndex < slots.count { slots[endIndex] = element } else { appendSlot(element) }
        endIndex += 1
    }

    @inline(never)
    private mutating func appendSlot(_ element: Element) {
        // A queue that never runs empty must not grow for ever.
        if startIndex > count {
            slots.removeFirst(startIndex)
            (startIndex, endIndex) = (0, count)
        }
        slots.append(element)
    }

    /// Removes the elements before `position`.
    @inline(__always)
    mutating func remove(before position: Int) {
        assert(startIndex <= position && position <= endIndex, "only elements of the queue are removed")
        if position == endIndex { (startIndex, endIndex) = (0, 0) } else { startIndex = position }
    }
}
