import Primitives

extension SplitMix64 {
    /// A hash of bytes that clients choose. They cannot make them collide without knowing the seed.
    @inline(__always)
    static func hash(_ bytes: some Sequence<UInt8>, seed: UInt64) -> UInt32 {
        var (hash, word) = (mix(seed), UInt64(1))
        for byte in bytes {
            word = word << 8 | UInt64(byte)
            if word >= 1 << 56 { (hash, word) = (mix(hash ^ word), 1) }
        }
        return UInt32(truncatingIfNeeded: mix(hash ^ word))
    }
}
