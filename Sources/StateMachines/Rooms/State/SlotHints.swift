/// The slots of recently used rooms, by a hash that is much cheaper than a dictionary's. Names collide and slots are
/// reused, so every hint has to be checked.
struct SlotHints: Sendable {
    private var slots = SIMD16<Int32>()

    subscript(name: UnsafeRawBufferPointer) -> Int {
        get { Int(slots[SlotHints.bucket(of: name)]) }
        set { slots[SlotHints.bucket(of: name)] = Int32(newValue) }
    }

    /// Names usually differ at their ends.
    private static func bucket(of name: UnsafeRawBufferPointer) -> Int {
        var ending: UInt64 = 0
        for index in max(0, name.count - 8)..<name.count { ending = ending << 8 | UInt64(name[index]) }
        return Int((ending &* 0x9e37_79b9_7f4a_7c15) >> 60)
    }
}
