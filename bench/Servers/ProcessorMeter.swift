/// Measures the CPU time that some processes have used since its creation.
struct ProcessorMeter {
    private let servers: [ServerProcess]
    private let total: Double
    private let user: Double
    private let kernel: Double

    init(_ servers: [ServerProcess]) {
        self.servers = servers
        let parts = servers.map { $0.processorTime() }
        total = servers.reduce(0) { $0 + Double($1.processorMicroseconds()) }
        user = parts.reduce(0) { $0 + Double($1.user) }
        kernel = parts.reduce(0) { $0 + Double($1.kernel) }
    }

    var microseconds: Double { ProcessorMeter(servers).total - total }

    /// From 0 to 1. The kernel reports the split in ticks of 10 ms, so this is nil after very little work.
    var kernelShare: Double? {
        let end = ProcessorMeter(servers)
        let (inKernel, inUser) = (end.kernel - kernel, end.user - user)
        return inKernel + inUser >= 50_000 ? inKernel / (inKernel + inUser) : nil
    }
}
