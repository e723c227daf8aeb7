import EventLoops
import TestKit
import Testing

@Suite struct CPULimitTests {
    @Test(
        "CPU limits of containers and services, and the affinity mask, bound the usable processors",
        arguments: [
            ("0::/\n", "", "cpu.max", "150000 100000\n", 2),
            ("0::/\n", "", "cpu.max", "max 100000\n", 0),
            ("0::/system.slice/a:b.service\n", "/system.slice/a:b.service", "cpu.max", "50000 100000\n", 1),
            ("0::/system.slice/vencejo.service\n", "/system.slice/other.service", "cpu.max", "50000 100000\n", 0),
            ("0::/broker.slice/vencejo.service\n", "/broker.slice", "cpu.max", "50000 100000\n", 1),
            ("12:pids:/docker/5f2e\n4:cpu,cpuacct:/docker/5f2e\n", "/cpu", "cpu.cfs_quota_us", "200000\n", 2),
            ("4:cpu,cpuacct:/docker/5f2e\n", "/cpu/docker/5f2e", "cpu.cfs_quota_us", "200000\n", 2),
            ("4:cpu,cpuacct:/\n", "/cpu", "cpu.cfs_quota_us", "-1\n", 0),
        ]
    )
    func limits(_ groups: String, _ folder: String, _ file: String, _ content: String, _ quota: Int) throws {
        let root = try TemporaryDirectory()
        try root.write(groups, to: "proc/self/cgroup")
        try root.write(content, to: "sys/fs/cgroup\(folder)/\(file)")
        #expect(CPULimit.isSet(root: root.path) == (quota > 0))
        for (mask, allowed) in [("ffffffff,00000005", 34), ("10", 1)] {
            try root.write("Name:\tvencejo\nCpus_allowed:\t\(mask)\n", to: "proc/self/status")
            #expect(CPULimit.processors(root: root.path) == (quota > 0 ? min(quota, allowed) : allowed))
        }
    }

    @Test("the smallest quota of nested cgroups applies, each by its own period")
    func nested() throws {
        let root = try TemporaryDirectory()
        try root.write("0::/a/b\n", to: "proc/self/cgroup")
        try root.write("800000 100000\n", to: "sys/fs/cgroup/a/b/cpu.max")
        try root.write("30000 10000\n", to: "sys/fs/cgroup/a/cpu.max")
        #expect(CPULimit.processors(root: root.path) == 3)
    }
}
