import EventLoops
import Primitives
import TestKit
import Testing

@Suite struct MemoryHeadroomTests {
    private func isShort(_ free: UInt64, resident: UInt64, keyspace: UInt64 = 0, isStill: Bool = false) -> Bool {
        MemoryHeadroom(free: free << 20, resident: resident << 20)
            .isShort(isStill: isStill, largestKeyspace: keyspace << 20)
    }

    @Test(
        "a small container is not short of memory while half of it is free, and a large one is with 100 MiB",
        arguments: [(64, 64, false), (10, 118, true), (100, 400, true), (130, 400, false), (4000, 400, false)]
            as [(UInt64, UInt64, Bool)]
    )
    func short(_ free: UInt64, _ resident: UInt64, _ expected: Bool) {
        #expect(isShort(free, resident: resident) == expected)
    }

    @Test("a memory shortage only ends when clearly more is free")
    func shortStill() {
        #expect(isShort(130, resident: 400, isStill: true) && !isShort(130, resident: 400))
        #expect(isShort(163, resident: 800) && !isShort(164, resident: 800))
        #expect(isShort(204, resident: 800, isStill: true) && !isShort(205, resident: 800, isStill: true))
    }

    @Test("one partition with all keys needs space for them once more, which many small ones do not")
    func oneLargeKeyspace() {
        #expect(isShort(400, resident: 400, keyspace: 300) && !isShort(400, resident: 400, keyspace: 10))
    }

    @Test("the less memory is left, the sooner it is checked again")
    func checkInterval() {
        #expect(MemoryHeadroom(free: 200 << 20, resident: 0).checkInterval == .milliseconds(200))
        #expect(MemoryHeadroom(free: .max, resident: 0).checkInterval == .seconds(1))
        #expect(MemoryHeadroom(free: 0, resident: 0).checkInterval == .milliseconds(50))
    }

    @Test(
        "the memory that is left is that of the machine, the container or the service, whichever is least",
        arguments: [
            ("0::/", "", [("memory.max", "max"), ("memory.current", "5000000")], nil, 8_192_000_000),
            ("0::/", "", [("memory.max", "9000000"), ("memory.current", "5000000")], nil, 4_000_000),
            (
                "0::/a.slice/b.service", "/a.slice",
                [
                    ("memory.max", "9000000"), ("memory.current", "8000000"),
                    ("memory.stat", "anon 7\ninactive_file 500000\nactive_file 200000"),
                ],
                nil, 1_700_000
            ),
            (
                "4:memory:/docker/5f2e", "/memory/docker/5f2e",
                [("memory.limit_in_bytes", "9000000"), ("memory.usage_in_bytes", "9500000")], nil, 0
            ),
            ("0::/", "", [], 3_000_000_000, 952_000_000),
        ] as [(String, String, [(String, String)], UInt64?, UInt64)]
    )
    func left(
        _ group: String,
        _ folder: String,
        _ files: [(String, String)],
        _ addressSpace: UInt64?,
        _ expected: UInt64
    ) throws {
        let root = try TemporaryDirectory()
        try root.write("MemTotal: 16000000 kB\nMemFree:  100 kB\nMemAvailable:  8000000 kB\n", to: "proc/meminfo")
        try root.write("Name:\tvencejo\nVmSize:\t 2000000 kB\nVmRSS:\t  300000 kB\n", to: "proc/self/status")
        try root.write(group + "\n", to: "proc/self/cgroup")
        for (name, text) in files { try root.write(text + "\n", to: "sys/fs/cgroup\(folder)/\(name)") }
        let headroom = MemoryHeadroom.measure(root: root.path, addressSpace: addressSpace)
        #expect(headroom == MemoryHeadroom(free: expected, resident: 307_200_000))
    }

    @Test("the total memory is the least of the machine's, that of any enclosing cgroup, and the address space")
    func total() throws {
        let root = try TemporaryDirectory()
        try root.write("MemTotal: 9 kB\nMemAvailable: 1 kB\n", to: "proc/meminfo")
        try root.write("0::/a/b\n", to: "proc/self/cgroup")
        var totals = [nil, 9000].map { MemoryHeadroom.total(root: root.path, addressSpace: $0) }
        for (file, limit) in [
            ("a/b/memory.max", 99_000), ("a/memory.max", 8000), ("memory/memory.limit_in_bytes", 7000),
        ] {
            try root.write("\(limit)\n", to: "sys/fs/cgroup/" + file)
            totals.append(MemoryHeadroom.total(root: root.path, addressSpace: nil))
        }
        #expect(totals == [9216, 9000, 9216, 8000, 7000])
    }
}
