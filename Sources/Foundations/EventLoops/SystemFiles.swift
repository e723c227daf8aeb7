import Glibc

/// The files in /proc and /sys that describe the process and its limits.
enum SystemFiles {
    static func text(_ path: String) -> String {
        guard let file = fopen(path, "re") else { return "" }
        defer { fclose(file) }
        var bytes = [UInt8](repeating: 0, count: 16_384)
        let count = fread(&bytes, 1, bytes.count, file)
        return String(decoding: bytes.prefix(count), as: UTF8.self)
    }

    /// The process's cgroups and their ancestors, whose limits also apply. The last one is the root, "".
    ///
    /// - Parameter root: the directory that contains `proc` and `sys`.
    static func controlGroups(root: String) -> [Substring] {
        var groups: [Substring] = []
        // Lines like "0::/system.slice/vencejo.service" or "4:cpu,cpuacct:/docker/5f2e". In most containers, the
        // process's own group is at the top of the file system instead.
        for line in text(root + "/proc/self/cgroup").split(separator: "\n") {
            var group = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false).last ?? ""
            while let slash = group.lastIndex(of: "/") {
                if !groups.contains(group) { groups.append(group) }
                group = group[..<slash]
            }
        }
        return groups + [""]
    }
}
