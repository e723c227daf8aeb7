/// A list that stores its first two elements inline. Most clients are in one or two rooms, for which an array's header
/// and allocation would cost more than the elements.
public struct ShortList<Element>: RandomAccessCollection, MutableCollection {
    @usableFromInline var head: Element?
    @usableFromInline var second: Element?
    @usableFromInline var rest: ContiguousArray<Element> = []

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
        @inline(__always) get { index == 0 ? head! : index == 1 ? second! : rest[index - 2] }
        @inline(__always) _modify {
            switch index {
            case 0: yield &head!
            case 1: yield &second!
            default: yield &rest[index - 2]
            }
        }
    }

    /// As for any collection, but without copying the list into an iterator.
    @inlinable @inline(__always) public func firstIndex(where matches: (Element) -> Bool) -> Int? {
        for index in 0..<count where matches(self[index]) { return index }
        return nil
    }

    /// As for any collection, but without copying the list into an iterator.
    @inlinable @inline(__always) public func contains(where matches: (Element) -> Bool) -> Bool {
        firstIndex(where: matches) != nil
    }

    /// Adds an element at the end.
    @inlinable public mutating func append(_ element: Element) {
        if head == nil { head = element } else if second == nil { second = element } else { rest.append(element) }
    }

    /// Removes an element, and keeps the order of the others.
    @inlinable public mutating func remove(at index: Int) -> Element {
        guard index < 2 else { return rest.remove(at: index - 2) }
        let removed = self[index]
        if index == 0 { head = second }
        second = rest.isEmpty ? nil : rest.removeFirst()
        return removed
    }
}
