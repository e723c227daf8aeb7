/// A queue that is a value, like `Deque`, but takes a third of its instructions. It never shrinks. A queue that is
/// never copied is better off as a `UniqueDeque`.
@usableFromInline package struct Ring<Element> {
    /// Only the `count` slots from `head` on, around the end, are initialized.
    @usableFromInline final class Storage {
        @usableFromInline let slots: UnsafeMutablePointer<Element>
        /// A power of two.
        @usableFromInline let capacity: Int
        @usableFromInline var head = 0
        @usableFromInline var count = 0

        @inlinable init(capacity: Int) {
            self.capacity = capacity
            slots = .allocate(capacity: capacity)
        }

        @inlinable deinit {
            for index in 0..<count { slot(index).deinitialize(count: 1) }
            slots.deallocate()
        }

        @inlinable @inline(__always) func slot(_ index: Int) -> UnsafeMutablePointer<Element> {
            slots + ((head &+ index) & (capacity &- 1))
        }
    }

    /// Nil until the first element.
    @usableFromInline var storage: Storage?

    @inlinable package init() {}

    @inlinable @inline(__always) package var count: Int { storage?.count ?? 0 }
    @inlinable @inline(__always) package var isEmpty: Bool { count == 0 }

    /// The oldest element has index 0.
    @inlinable package subscript(index: Int) -> Element {
        @inline(__always) get { read(index) { copy $0 } }
        set {
            precondition(index >= 0 && index < count, "the element exists")
            if !isKnownUniquelyReferenced(&storage) { reallocate(for: count) }
            storage.unsafelyUnwrapped.slot(index).pointee = newValue
        }
    }

    /// Gives access to an element without retaining it.
    @inlinable @inline(__always) package func read<R>(_ index: Int, _ body: (borrowing Element) -> R) -> R {
        precondition(index >= 0 && index < count, "the element exists")
        defer { _fixLifetime(storage) }
        return body(storage.unsafelyUnwrapped.slot(index).pointee)
    }

    @inlinable @inline(__always) package mutating func append(_ element: consuming Element) {
        if !isKnownUniquelyReferenced(&storage) || count == storage.unsafelyUnwrapped.capacity {
            reallocate(for: count + 1)
        }
        let slot = storage.unsafelyUnwrapped.slot(storage.unsafelyUnwrapped.count)
        storage.unsafelyUnwrapped.count &+= 1
        slot.initialize(to: element)
    }

    @inlinable @inline(__always) package mutating func popFirst() -> Element? {
        guard !isEmpty else { return nil }
        if !isKnownUniquelyReferenced(&storage) { reallocate(for: count) }
        let slot = storage.unsafelyUnwrapped.slot(0)
        storage.unsafelyUnwrapped.head &+= 1
        storage.unsafelyUnwrapped.count &-= 1
        return slot.move()
    }

    /// Gives the ring storage of its own, with space for at most one more element than it has.
    @inlinable @inline(never) mutating func reallocate(for needed: Int) {
        let isUnique = isKnownUniquelyReferenced(&storage)
        guard let old = storage else { return storage = Storage(capacity: 2) }
        let new = Storage(capacity: needed > old.capacity ? 2 * old.capacity : old.capacity)
        for index in 0..<old.count {
            (new.slots + index).initialize(to: isUnique ? old.slot(index).move() : old.slot(index).pointee)
        }
        new.count = old.count
        if isUnique { old.count = 0 }
        storage = new
    }
}

// Shared storage is copied before it is changed.
extension Ring: @unchecked Sendable where Element: Sendable {}
