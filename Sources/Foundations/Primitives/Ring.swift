/// A queue that is a value, like `Deque`, but takes a third of its instructions. It never shrinks. A queue that is
/// never copied is better off as a `UniqueDeque`.
@usableFromInline package struct Ring<Element> {
    /// Their number is a power of two, or zero.
    @usableFromInline var slots: ContiguousArray<Element?> = []
    @usableFromInline var head = 0
    @usableFromInline var storedCount = 0

    @inlinable package init() {}

    @inlinable @inline(__always) package var count: Int { storedCount }
    @inlinable @inline(__always) package var isEmpty: Bool { storedCount == 0 }

    @inlinable @inline(__always) func place(of index: Int) -> Int { (head &+ index) & (slots.count &- 1) }

    /// The oldest element has index 0.
    @inlinable package subscript(index: Int) -> Element {
        @inline(__always) get { read(index) { copy $0 } }
        @inline(__always) set {
            precondition(index >= 0 && index < count, "the element exists")
            slots[place(of: index)] = newValue
        }
    }

    /// Gives access to an element without retaining it.
    @inlinable @inline(__always) package func read<R>(_ index: Int, _ body: (borrowing Element) -> R) -> R {
        precondition(index >= 0 && index < count, "the element exists")
        return slots.withUnsafeBufferPointer { body($0[place(of: index)].unsafelyUnwrapped) }
    }

    @inlinable @inline(__always) package mutating func append(_ element: consuming Element) {
        if count == slots.count { grow() }
        slots[place(of: count)] = consume element
        storedCount &+= 1
    }

    @inlinable @inline(__always) package mutating func popFirst() -> Element? {
        guard !isEmpty else { return nil }
        let first = head
        head = place(of: 1)
        storedCount &-= 1
        return slots[first].take()
    }

    @inlinable @inline(never) mutating func grow() {
        var larger = ContiguousArray<Element?>(repeating: nil, count: max(2, 2 * slots.count))
        for index in 0..<count { larger[index] = slots[place(of: index)] }
        (slots, head) = (larger, 0)
    }
}

extension Ring: Sendable where Element: Sendable {}
