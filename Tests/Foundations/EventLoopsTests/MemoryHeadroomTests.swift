import EventLoops
import Primitives
import TestKit
import Testing

@Suite struct MemoryHeadroomTests {
    /// Sizes are in MiB.
    private func pressure(
        _ free: UInt64,
        resident: UInt64 = 512,
        reusable: UInt64 = 0,
        largest: UInt64 = 0,
        atRest: UInt64? = nil,
        after former: MemoryPressure = .normal
    ) -> MemoryPressure {
        MemoryHeadroom(free: free << 20, resident: resident << 20, reusable: reusable << 20)
            .pressure(after: former, largestPartition: largest << 20, largestAtRest: (atRest ?? largest) << 20)
    }

    @Test("the pressure rises as the reserve is used up, and a small container needs a smaller one")
    func stages() {
        let found = [128, 127, 64, 63, 32, 31].map { pressure($0) }
        #expect(found == [.normal, .high, .high, .severe, .severe, .critical])
        #expect(pressure(64, resident: 64) == .normal && pressure(20, resident: 108) == .high)
    }

    @Test("a stage only ends when clearly more is free")
    func hysteresis() {
        #expect([143, 144].map { pressure($0, after: .high) } == [.high, .normal])
        #expect([71, 72].map { pressure($0, after: .severe) } == [.severe, .high])
    }

    @Test("the largest partition needs space for its snapshot, which stops no messages while it is in use")
    func largestPartition() {
        #expect([528, 527, 414, 413].map { pressure($0, largest: 400) } == [.normal, .high, .high, .severe])
        #expect(pressure(128, largest: 400) == .critical && pressure(128, largest: 400, atRest: 0) == .high)
    }

    @Test("gaps that deletions leave in the heap end a shortage, as long as enough is really free")
    func gaps() {
        #expect([0, 47, 48].map { pressure(120, reusable: $0, after: .high) } == [.high, .high, .normal])
        #expect([32, 31, 7].map { pressure($0, reusable: 500) } == [.normal, .high, .critical])
    }

    @Test("the nearer the reserve is, the sooner memory is checked again")
    func checkInterval() {
        let headroom = MemoryHeadroom(free: 664 << 20, resident: 0)
        let intervals = [0, 400 << 20, 1 << 30].map { headroom.checkInterval(largestPartition: $0) }
        #expect(intervals == [.milliseconds(300), .milliseconds(100), .milliseconds(50)])
        #expect(MemoryHeadroom(free: 1 << 40, resident: 0).checkInterval(largestPartition: 0) == .seconds(1))
    }

    @Test("gaps count with their addresses under ulimit -v, and with their resident pages under other limits")
    func gapsByLimit() throws {
        let root = try TemporaryDirectory()
        try root.write("MemAvailable: 10 kB\n", to: "proc/meminfo")
        try root.write("VmSize:\t 1 kB\n", to: "proc/self/status")
        let heap = SpareHeap(addresses: 700, resident: 30)
        let found = [nil, 2024].map { MemoryHeadroom.measure(root: root.path, addressSpace: $0, heap: heap) }
        #expect(found.map(\.free) == [10_240, 1000] && found.map(\.reusable) == [30, 700])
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
