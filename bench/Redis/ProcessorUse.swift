import Glibc

/// Where the processors' time goes while redis-benchmark loads a store. It shows what limits a rate.
struct ProcessorUse {
    private var commands = 0.0
    private var seconds = 0.0
    /// Microseconds of the load generator, of the servers' own code, and of the kernel on their behalf.
    private var times = SIMD3<Double>.zero

    static let columns = ["load generator", "servers", "their kernel", "busy processors"]

    /// Adds a run of `count` commands in child processes. `run` returns their rate, and so does this.
    mutating func add(_ count: Int, at servers: [ServerProcess], _ run: () throws -> Double) rethrows -> Double {
        let before = ProcessorUse.read(servers)
        let rate = try run()
        add(count, rate: rate, times: ProcessorUse.read(servers) - before)
        return rate
    }

    mutating func add(_ count: Int, rate: Double, times: SIMD3<Double>) {
        commands += Double(count)
        seconds += Double(count) / rate
        self.times += times
    }

    /// The cells below `columns`. Times are per command.
    var cells: [String] {
        [times.x / commands, times.y / commands, times.z / commands, times.sum() / 1e6 / seconds].map(format)
    }

    private static func read(_ servers: [ServerProcess]) -> SIMD3<Double> {
        var usage = rusage()
        getrusage(RUSAGE_CHILDREN.rawValue, &usage)
        let children = [usage.ru_utime, usage.ru_stime].reduce(0) { $0 + $1.tv_sec * 1_000_000 + $1.tv_usec }
        return servers.map { $0.processorTime() }.reduce(SIMD3(Double(children), 0, 0)) {
            $0 + SIMD3(0, Double($1.user), Double($1.kernel))
        }
    }
}
