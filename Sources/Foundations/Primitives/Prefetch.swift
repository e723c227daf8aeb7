import CPosixShims

extension UnsafeRawBufferPointer {
    /// Prefetches the bytes into the CPU caches without waiting for them.
    package func prefetch() {
        guard let baseAddress else { return }
        for line in stride(from: 0, to: count, by: 64) { vencejo_prefetch(baseAddress + line) }
    }
}

extension UnsafeRawPointer {
    /// The same for one byte. Any address is allowed.
    package func prefetch() { vencejo_prefetch(self) }
}
