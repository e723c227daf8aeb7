/// A number of our own, such as a ticket, as the key of a dictionary or set. A lookup then takes a quarter of the
/// instructions.
package struct QuickKey: Hashable, Sendable {
    package let value: UInt64

    package init(_ value: UInt64) { self.value = value }

    package func _rawHashValue(seed: Int) -> Int { QuickHash.key(value, seed: seed) }
}
