/// An array stored in groups, so that copy-on-write only copies the list of groups and a single group. With one array
/// for millions of elements, that write would stop the event loop for a tenth of a second.
@usableFromInline package struct GroupedArray<Element: Sendable>: Sendable {
    /// Groups of small elements are longer, so that the list of groups stays short, and so that a group that was copied
    /// leaves a hole of whole pages, which the kernel can reclaim.
    @inlinable static var bits: Int {
        switch MemoryLayout<Element>.stride {
        case ...4: 13
        case ...8: 12
        case ...16: 10
        default: 9
        }
    }
    @inlinable static var size: Int { 1 << bits }

    /// Most tables are small, and need no more than this.
    @usableFromInline var first: [Element] = []
    @usableFromInline var others: [[Element]] = []
    @usableFromInline var storedCount = 0

    @inlinable package var count: Int { storedCount }

    @inlinable package init() {}

    @inlinable package init(_ elements: [Element]) { for element in elements { append(element) } }

    @inlinable package init(repeating element: Element, count: Int) {
        first = Array(repeating: element, count: min(count, Self.size))
        var left = count - first.count
        while left > 0 {
            var group: [Element] = []
            group.reserveCapacity(Self.size)
            group += repeatElement(element, count: min(left, Self.size))
            others.append(group)
            left -= group.count
        }
        storedCount = count
    }

    @inlinable static func group(_ index: Int) -> Int { index >> bits - 1 }
    @inlinable static func place(_ index: Int) -> Int { index & (size - 1) }

    @inlinable package subscript(index: Int) -> Element {
        @inline(__always) get { read(index) { copy $0 } }
        @inline(__always) set { change(index) { $0 = newValue } }
    }

    /// For large elements: reads or changes one field without copying the others. It uses addresses, because an
    /// accessor that yields in two branches is never inlined, and copies the element.
    @inlinable package subscript(inPlace index: Int) -> Element {
        @inline(__always) unsafeAddress {
            precondition(index >= 0 && index < count, "the element exists")
            return address(of: index).unsafelyUnwrapped.assumingMemoryBound(to: Element.self)
        }
        @inline(__always) unsafeMutableAddress {
            precondition(index >= 0 && index < count, "the element exists")
            guard index >= Self.size else { return first.withUnsafeMutableBufferPointer { $0.baseAddress! + index } }
            return others[Self.group(index)].withUnsafeMutableBufferPointer { $0.baseAddress! + Self.place(index) }
        }
    }

    /// Gives access to an element without retaining it.
    @inline(__always)
    @inlinable package func read<R>(_ index: Int, _ body: (borrowing Element) -> R) -> R {
        guard index >= Self.size else { return first.withUnsafeBufferPointer { body($0[index]) } }
        return others.withUnsafeBufferPointer { others in
            others[Self.group(index)].withUnsafeBufferPointer { body($0[Self.place(index)]) }
        }
    }

    /// See `Array.address`.
    @inline(__always)
    @inlinable package func address(of index: Int) -> UnsafeRawPointer? {
        guard index >= Self.size else { return first.address(of: index) }
        return others.withUnsafeBufferPointer { $0[Self.group(index)].address(of: Self.place(index)) }
    }

    /// Changes an element in place. The subscript would copy it, change the copy, and put that back.
    @inline(__always)
    @inlinable package mutating func change<R>(_ index: Int, _ body: (inout Element) -> R) -> R {
        guard index >= Self.size else { return body(&first[index]) }
        return body(&others[Self.group(index)][Self.place(index)])
    }

    @inlinable package mutating func append(_ element: Element) {
        if count < Self.size {
            first.append(element)
        } else {
            if Self.place(count) == 0 {
                // Automatic growth could leave up to twice the capacity needed.
                var group: [Element] = []
                group.reserveCapacity(Self.size)
                others.append(group)
            }
            others[others.count - 1].append(element)
        }
        storedCount += 1
    }

    @discardableResult
    @inlinable package mutating func removeLast() -> Element {
        storedCount -= 1
        guard count >= Self.size else { return first.removeLast() }
        defer { if Self.place(count) == 0 { others.removeLast() } }
        return others[others.count - 1].removeLast()
    }
}

extension Array {
    /// Where an element is, or would be. It is valid until the array changes, and does not read the array's memory.
    @inline(__always)
    @inlinable package func address(of index: Int) -> UnsafeRawPointer? {
        withUnsafeBufferPointer { $0.baseAddress.map { UnsafeRawPointer($0 + index) } }
    }

    /// The same for the array's reference count, which is stored before the elements, next to their count.
    @inline(__always)
    @inlinable package var addressOfHeader: UnsafeRawPointer? { address(of: 0).map { $0 - 24 } }
}
