/// A list that stores its first two elements inline. Most clients are in one or two rooms, for which an array's header
/// and allocation would cost more than the elements.
public struct ShortList<Element>: RandomAccessCollection, MutableCollection {
    @usableFromInline var head: Element?
    @usableFromInline var second: Element?
    /// An element is only nil while it is being changed.
    @usableFromInline var rest: ContiguousArray<Element?> = []

    /// Creates an empty list.
    @inlinable public init() {}

    /// Always 0.
    @inlinable @inline(__always) public var startIndex: Int { 0 }
    /// The same as `count`.
    @inlinable @inline(__always) public var endIndex: Int { count }
    /// The number of elements.
    @inlinable @inline(__always) public var count: Int { head == nil ? 0 : second == nil ? 1 : 2 + rest.count }
    /// True if there are no elements.
    @inlinable @inline(__always) public var isEmpty: Bool { head == nil }

    /// Accesses an element in place. Traps if there is none at this index.
    @inlinable public subscript(index: Int) -> Element {
        @inline(__always) get { index == 0 ? head! : index == 1 ? second! : rest[index - 2]! }
        // An accessor with several `yield`s is never inlined, and allocates its frame.
        @inline(__always) _modify {
            var element: Element?
            swap(at: index, with: &element)
            defer { swap(at: index, with: &element) }
            yield &element!
        }
    }

    @inlinable @inline(__always) mutating func swap(at index: Int, with element: inout Element?) {
        switch index {
        case 0: Swift.swap(&head, &element)
        case 1: Swift.swap(&second, &element)
        default: Swift.swap(&rest[index - 2], &element)
        }
    }

    /// Lends an element. The subscript copies it, even to read one field.
    @inlinable @inline(__always) public func read<R>(_ index: Int, _ body: (Element) -> R) -> R {
        // The optimizer only leaves out the copy with a pointer and `let`, not with `!`.
        if index >= 2 {
            precondition(index - 2 < rest.count, "there is an element at the index")
            return rest.withUnsafeBufferPointer { rest in
                guard let element = rest[index &- 2] else { preconditionFailure("the element is being changed") }
                return body(element)
            }
        }
        if index == 0, let head { return body(head) }
        if index == 1, let second { return body(second) }
        preconditionFailure("there is an element at the index")
    }

    /// Changes an element without moving it, in half the instructions of the subscript.
    @inlinable @inline(__always) public mutating func change<R>(_ index: Int, _ body: (inout Element) -> R) -> R {
        index == 0 ? body(&head!) : index == 1 ? body(&second!) : body(&rest[index - 2]!)
    }

    /// As for any collection, but without copying the list or its elements.
    @inlinable @inline(__always) public func firstIndex(where matches: (Element) -> Bool) -> Int? {
        guard let head else { return nil }
        if matches(head) { return 0 }
        guard let second else { return nil }
        if matches(second) { return 1 }
        return rest.withUnsafeBufferPointer { rest in
            for index in rest.indices { if let element = rest[index], matches(element) { return index + 2 } }
            return nil
        }
    }

    /// As for any collection, but without copying the list into an iterator.
    @inlinable @inline(__always) public func contains(where matches: (Element) -> Bool) -> Bool {
        firstIndex(where: matches) != nil
    }

    /// Adds an element at the end.
    @inlinable public mutating func append(_ element: consuming Element) {
        if head == nil { head = element } else if second == nil { second = element } else { rest.append(element) }
    }

    /// Removes an element, and keeps the order of the others.
    @inlinable public mutating func remove(at index: Int) -> Element {
        guard index < 2 else { return (index == rest.count + 1 ? rest.removeLast() : rest.remove(at: index - 2))! }
        if index == 0, second != nil { Swift.swap(&head, &second) }
        guard let removed = second.take() else { return (index == 0 ? head.take() : nil)! }
        if !rest.isEmpty { second = rest.removeFirst() }
        return removed
    }

    /// Removes the matching elements, and keeps the order of the others.
    @inlinable public mutating func removeAll(where matches: (Element) -> Bool) {
        guard var kept = firstIndex(where: matches) else { return }
        for index in kept + 1..<count where !matches(self[index]) {
            self[kept] = self[index]
            kept += 1
        }
        while count > kept { _ = remove(at: count - 1) }
    }
}
