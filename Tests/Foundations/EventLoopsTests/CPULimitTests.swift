import EventLoops
import Glibc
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
        var template = Array("/tmp/vencejo-limit-XXXXXX".utf8CString)
        let root = String(cString: try #require(mkdtemp(&template)))
        var made = [root]
        defer { for path in made.reversed() where unlink(path) != 0 { rmdir(path) } }
        func write(_ folder: String, _ name: String, _ text: String) throws {
            var path = root
            for part in folder.split(separator: "/") {
                path += "/" + part
                if mkdir(path, 0o700) == 0 { made.append(path) }
            }
            let stream = try #require(fopen("\(path)/\(name)", "w"))
            fputs(text, stream)
            fclose(stream)
            made.append("\(path)/\(name)")
        }
        try write("proc/self", "cgroup", groups)
        try write("sys/fs/cgroup" + folder, file, content)
        #expect(CPULimit.isSet(root: root) == (quota > 0))
        for (mask, allowed) in [("ffffffff,00000005", 34), ("10", 1)] {
            try write("proc/self", "status", "Name:\tvencejo\nCpus_allowed:\t\(mask)\n")
            #expect(CPULimit.processors(root: root) == (quota > 0 ? min(quota, allowed) : allowed))
        }
    }
}
