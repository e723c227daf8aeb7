import CPosixShims
import Primitives

/// How much more memory the process may use before it hits the limit of the machine, its container or service, or
/// `ulimit -v`.
package struct MemoryHeadroom: Equatable, Sendable {
    package var free: UInt64
    /// The process's resident memory.
    package var resident: UInt64

    package init(free: UInt64, resident: UInt64) {
        self.free = free
        self.resident = resident
    }

    /// Whether too little is free for a keyspace's hash table to grow, or for the node to restart with the same keys.
    ///
    /// - Parameters:
    ///   - isStill: whether memory was already short. It then takes clearly more to recover (hysteresis).
    ///   - largestKeyspace: bytes of the partition with the most keys. Startup reads its snapshot before it builds the
    ///     keys, and data that changes during a save is in memory twice. In standalone mode these are all keys.
    package func isShort(isStill: Bool, largestKeyspace: UInt64) -> Bool {
        let floor = reserve(largestKeyspace: largestKeyspace)
        return free < (isStill ? floor + floor / 4 : floor)
    }

    /// By about how much one partition's keys can grow before memory is short. The reserve grows with them.
    package func roomForKeys(largestKeyspace: UInt64) -> UInt64 {
        (free - min(free, reserve(largestKeyspace: largestKeyspace))) / 17 * 8
    }

    private func reserve(largestKeyspace: UInt64) -> UInt64 {
        // A 128 MiB container needs a smaller reserve than a whole machine.
        min(64 << 20, (free + resident) / 8) + resident / 8 + largestKeyspace
    }

    /// The time until the next check. No node allocates more than a gigabyte per second.
    package var checkInterval: Interval { .milliseconds(min(max(50, free >> 20), 1000)) }

    /// `root` is the directory that contains `proc` and `sys`. `addressSpace` is the soft limit of `ulimit -v` in
    /// bytes.
    package static func measure(root: String = "", addressSpace: UInt64? = limit()) -> MemoryHeadroom {
        let status = SystemFiles.text(root + "/proc/self/status")
        let memory = SystemFiles.text(root + "/proc/meminfo")
        var free = (SystemFiles.number(after: "MemAvailable:", in: memory) ?? .max >> 10) << 10
        if let addressSpace, let size = SystemFiles.number(after: "VmSize:", in: status) {
            free = min(free, addressSpace - min(addressSpace, size << 10))
        }
        for group in SystemFiles.controlGroups(root: root) {
            if let left = headroom(of: group, root) { free = min(free, left) }
        }
        return MemoryHeadroom(free: free, resident: (SystemFiles.number(after: "VmRSS:", in: status) ?? 0) << 10)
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
