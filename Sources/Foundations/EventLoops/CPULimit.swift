/// How much of the machine's processors the process may use. `root` is the directory that contains `proc` and `sys`.
package enum CPULimit {
    /// Whether the process may use only a share of its processors' time, as with Docker's `--cpus`, the CPU limits of
    /// Kubernetes and the `CPUQuota` of systemd.
    package static func isSet(root: String = "") -> Bool { quota(root: root) != nil }

    /// The number of processors that the process can keep busy, given its affinity and its quota. Nil if unknown.
    package static func processors(root: String = "") -> Int? {
        [affinity(root: root), quota(root: root)].compactMap { $0 }.min()
    }

    /// The smallest quota of the process's cgroup and its ancestors, rounded up to whole processors.
    private static func quota(root: String) -> Int? {
        let quotas = SystemFiles.controlGroups(root: root).compactMap { group -> Int? in
            // A quota and its period. Without a limit, the quota is "max" in cgroup v2 and -1 in v1.
            let files = ["\(group)/cpu.max", "/cpu\(group)/cpu.cfs_quota_us", "/cpu\(group)/cpu.cfs_period_us"]
            let words = files.flatMap { SystemFiles.text(root + "/sys/fs/cgroup" + $0).split { $0.isWhitespace } }
            guard let quota = words.first.flatMap({ Int($0) }), quota > 0 else { return nil }
            let period = words.dropFirst().first.flatMap { Int($0) } ?? 100_000
            return (quota - 1) / max(1, period) + 1
        }
        return quotas.min()
    }

    /// The number of processors in the affinity mask, which also reflects cpusets.
    private static func affinity(root: String) -> Int? {
        let label = "Cpus_allowed:"
        let line = SystemFiles.text(root + "/proc/self/status").split(separator: "\n").first { $0.hasPrefix(label) }
        let count = line?.dropFirst(label.count).compactMap(\.hexDigitValue).reduce(0) { $0 + $1.nonzeroBitCount }
        return count == 0 ? nil : count
    }
}
