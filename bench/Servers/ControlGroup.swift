import Glibc

/// Files of the kernel's control groups (version 1), which limit the processor time of processes.
enum ControlGroup {
    static func write(_ text: String, to file: String) throws {
        let descriptor = open(file, O_WRONLY)
        guard descriptor >= 0 else { throw BenchError("\(file): \(lastError())") }
        defer { close(descriptor) }
        guard Glibc.write(descriptor, text, text.utf8.count) == text.utf8.count else {
            throw BenchError("\(file): \(lastError())")
        }
    }

    /// Removes a group, which is possible only after its last process has gone.
    static func remove(_ group: String) {
        Clock.wait(seconds: 2, every: 20) { access(group, F_OK) != 0 || rmdir(group) == 0 }
    }
}

/// Limits each process to a fraction of a core, so that nodes on one machine behave as if each had its own.
struct ProcessorShares {
    private static let controller = "/sys/fs/cgroup/cpu"
    /// The accounting period in microseconds, which is far below any timeout of a node.
    private static let period = 10_000
    private var groups: [String] = []

    /// Why processes cannot be limited on this machine. Nil if they can.
    static var isMissing: String? {
        access(controller + "/cpu.shares", W_OK) == 0 ? nil : "no cpu controller (cgroup v1) at \(controller)"
    }

    init(cores: Double, processes: [pid_t]) throws {
        for process in processes {
            let group = "\(Self.controller)/vencejo-\(process)"
            guard mkdir(group, 0o755) == 0 || errno == EEXIST else { throw BenchError("\(group): \(lastError())") }
            groups.append(group)
            try ControlGroup.write("\(Self.period)", to: group + "/cpu.cfs_period_us")
            try ControlGroup.write("\(Int(cores * Double(Self.period)))", to: group + "/cpu.cfs_quota_us")
            try ControlGroup.write("\(process)", to: group + "/cgroup.procs")
        }
    }

    /// Removes the groups. Their processes must have exited.
    func remove() { for group in groups { ControlGroup.remove(group) } }
}
