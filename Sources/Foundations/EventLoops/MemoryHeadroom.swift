import CPosixShims
import Primitives

/// How much more memory the process may use before it hits the limit of the machine, its container or service, or
/// `ulimit -v`.
package struct MemoryHeadroom: Equatable, Sendable {
    package var free: UInt64
    /// The process's resident memory.
    package var resident: UInt64
    /// What the allocator can use beyond `free`. See `SpareHeap`.
    package var reusable: UInt64

    package init(free: UInt64, resident: UInt64, reusable: UInt64 = 0) {
        self.free = free
        self.resident = resident
        self.reusable = reusable
    }

    /// The pressure is high once the node has only its *reserve* left: space for growing tables and queues, and for
    /// the snapshot of its largest partition. It rises further as the reserve is used up.
    ///
    /// - Parameters:
    ///   - former: it takes clearly more memory to leave a stage than to avoid it (hysteresis).
    ///   - largestPartition: its bytes. Startup reads its snapshot before it builds the state, and data that changes
    ///     during a save is in memory twice. With one key partition, these are all keys.
    ///   - largestAtRest: the same among the partitions that are not using the reserve for a snapshot right now.
    package func pressure(
        after former: MemoryPressure,
        largestPartition: UInt64,
        largestAtRest: UInt64
    ) -> MemoryPressure {
        func isReached(_ stage: MemoryPressure) -> Bool {
            let share = workingSpace >> (stage.rawValue - 1)
            let floor = former >= stage ? share + share / 8 : share
            let usable = usable(for: floor)
            guard stage > .high else { return usable < floor + largestPartition }
            // Writes in flight take the keys a little beyond their share, which must not stop the rooms.
            return usable < floor || free + reusable < floor + largestAtRest / 8 * 7
        }
        return [.critical, .severe, .high].first(where: isReached) ?? .normal
    }

    /// Gaps in the heap do not fit every allocation. They count half, and a quarter of the floor must really be free.
    private func usable(for floor: UInt64) -> UInt64 { free + min(reusable / 2, floor / 4 * 3) }

    /// A 128 MiB container needs less than a whole machine.
    private var workingSpace: UInt64 { min(64 << 20, (free + resident) / 8) + resident / 8 }

    /// What is free beyond the reserve.
    package func margin(largestPartition: UInt64) -> UInt64 { free - min(free, workingSpace + largestPartition) }

    /// By about how much one partition's keys can grow before the pressure is high. The reserve grows with them.
    package func roomForKeys(largestPartition: UInt64) -> UInt64 {
        let available = usable(for: workingSpace)
        return (available - min(available, workingSpace + largestPartition)) / 17 * 8
    }

    /// The time until the next check. No node allocates more than a gigabyte per second, and the reserve may grow by as
    /// much.
    package func checkInterval(largestPartition: UInt64) -> Interval {
        .milliseconds(min(max(50, margin(largestPartition: largestPartition) >> 21), 1000))
    }

    /// `root` is the directory that contains `proc` and `sys`. `addressSpace` is the soft limit of `ulimit -v` in
    /// bytes.
    package static func measure(
        root: String = "",
        addressSpace: UInt64? = limit(),
        heap: SpareHeap = SpareHeap()
    ) -> MemoryHeadroom {
        let status = SystemFiles.text(root + "/proc/self/status")
        let memory = SystemFiles.text(root + "/proc/meminfo")
        var free = (SystemFiles.number(after: "MemAvailable:", in: memory) ?? .max >> 12) << 10
        for group in SystemFiles.controlGroups(root: root) {
            if let left = headroom(of: group, root) { free = min(free, left) }
        }
        var available = free + heap.resident
        if let addressSpace, let size = SystemFiles.number(after: "VmSize:", in: status) {
            let left = min(addressSpace - min(addressSpace, size << 10), available)
            (free, available) = (min(free, left), min(available, left + heap.addresses))
        }
        let resident = (SystemFiles.number(after: "VmRSS:", in: status) ?? 0) << 10
        return MemoryHeadroom(free: free, resident: resident, reusable: available - free)
    }

    /// All the memory that the process may have, whatever is in use at the moment.
    package static func total(root: String = "", addressSpace: UInt64? = limit()) -> UInt64 {
        let memory = SystemFiles.text(root + "/proc/meminfo")
        let machine = (SystemFiles.number(after: "MemTotal:", in: memory) ?? .max >> 10) << 10
        let groups = SystemFiles.controlGroups(root: root).flatMap {
            ["\(root)/sys/fs/cgroup\($0)/memory.max", "\(root)/sys/fs/cgroup/memory\($0)/memory.limit_in_bytes"]
        }
        return groups.compactMap(number).reduce(min(machine, addressSpace ?? .max), min)
    }

    package static func limit() -> UInt64? {
        let limit = vencejo_address_limit()
        return limit == 0 ? nil : limit
    }

    /// The memory left under the cgroup's limit. Nil if it has no limit.
    private static func headroom(of group: Substring, _ root: String) -> UInt64? {
        for (folder, limit, usage, total) in [
            ("", "memory.max", "memory.current", ""),
            ("/memory", "memory.limit_in_bytes", "memory.usage_in_bytes", "total_"),
        ] {
            let path = "\(root)/sys/fs/cgroup\(folder)\(group)/"
            // Version 1 shows the lack of a limit as a huge number.
            guard let most = number(path + limit), most < 1 << 62, let used = number(path + usage) else { continue }
            // The kernel reclaims the page cache under memory pressure.
            var taken = used
            let statistics = SystemFiles.text(path + "memory.stat")
            for cache in ["inactive_file ", "active_file "] {
                taken -= min(taken, SystemFiles.number(after: total + cache, in: statistics) ?? 0)
            }
            return most - min(most, taken)
        }
        return nil
    }

    private static func number(_ path: String) -> UInt64? {
        UInt64(SystemFiles.text(path).prefix { $0.isNumber })
    }
}
