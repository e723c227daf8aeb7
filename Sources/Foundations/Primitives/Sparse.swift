/// A value that usually holds no information.
public protocol SparseValue {
    /// The value without information.
    static var blank: Self { get }
    /// True if `blank` can stand in for this value.
    var isBlank: Bool { get }
}

/// Stores a value on the heap, and only while it is not blank. A property that few connections use then costs the
/// others one pointer. Copies are independent of each other, as with an array.
@propertyWrapper public struct Sparse<Value: SparseValue> {
    @usableFromInline final class Box {
        @usableFromInline var value: Value

        @inlinable init(_ value: Value) { self.value = value }
    }

    @usableFromInline var box: Box?

    /// Starts with the blank value.
    @inlinable public init() {}

    /// The value, which is changed in place.
    @inlinable public var wrappedValue: Value {
        @inline(__always) get { box?.value ?? Value.blank }
        set { box = newValue.isBlank ? nil : Box(newValue) }
        @inline(__always) _modify {
            if isKnownUniquelyReferenced(&box), let box {
                defer { if box.value.isBlank { self.box = nil } }
                yield &box.value
            } else {
                var value = box?.value ?? Value.blank
                defer { box = value.isBlank ? nil : Box(value) }
                yield &value
            }
        }
    }

    /// Changes the value in place. Unlike `wrappedValue`, it can be inlined, which suits a hot path.
    @inlinable @inline(__always) public mutating func change(_ body: (inout Value) -> Void) {
        guard isKnownUniquelyReferenced(&box) else { return body(&wrappedValue) }
        // `self` keeps the box alive, and nothing else can change it meanwhile.
        let isBlank = Unmanaged.passUnretained(box.unsafelyUnwrapped)._withUnsafeGuaranteedRef { box in
            body(&box.value)
            return box.value.isBlank
        }
        if isBlank { box = nil }
    }

    /// Unlike a comparison of `projectedValue` with nil, this does not copy the value.
    @inlinable @inline(__always) public var isBlank: Bool { box == nil }

    /// The value unless it is blank. Reading one field through it is cheaper than building a blank value.
    @inlinable @inline(__always) public var projectedValue: Value? { box?.value }
}

// A shared box is copied before it is changed.
extension Sparse: @unchecked Sendable where Value: Sendable {}

extension Sparse: Equatable where Value: Equatable {
    /// Compares the values.
    @inlinable public static func == (a: Sparse, b: Sparse) -> Bool { a.projectedValue == b.projectedValue }
}

extension Optional: SparseValue {
    /// Nil.
    @inlinable public static var blank: Self { nil }
    /// True for nil.
    @inlinable public var isBlank: Bool { self == nil }
}

extension ArraySlice: SparseValue {
    /// An empty slice.
    @inlinable public static var blank: Self { [] }
    /// True for an empty slice.
    @inlinable public var isBlank: Bool { isEmpty }
}
