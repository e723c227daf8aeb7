import CPosixShims

/// Memory that the allocator has and no data uses. The kernel counts it as taken, but new data can go there.
///
/// Deleted rooms and keys leave such gaps between those that remain, and only whole pages can be returned to the
/// kernel. Their addresses are rarely returned at all.
package struct SpareHeap: Equatable, Sendable {
    package var addresses: UInt64
    package var resident: UInt64

    package init(addresses: UInt64 = 0, resident: UInt64 = 0) {
        self.addresses = addresses
        self.resident = resident
    }

    /// Returns what it can to the kernel, and measures the rest. This locks the allocator while it visits every gap.
    package static func trimAndMeasure() -> SpareHeap {
        vencejo_trim_heap()
        var (used, unused): (UInt64, UInt64) = (0, 0)
        vencejo_measure_heap(&used, &unused)
        let resident = (SystemFiles.number(after: "RssAnon:", in: SystemFiles.text("/proc/self/status")) ?? 0) << 10
        return SpareHeap(addresses: unused, resident: min(unused, resident - min(resident, used)))
    }
}
