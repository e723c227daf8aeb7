import Admin
import EventLoops
import Gateway
import NodeKit
import Primitives
import RESPGateway
import RESPServer

/// The resources of the process. Where Prometheus's client libraries have a name for a metric, it is used here too.
package struct ProcessMetrics {
    private let usage: ProcessStatistics
    private let uptime: Interval
    private let connections: Double

    /// Nil if /proc cannot be read, as when the node has no file descriptors left.
    private var resident: UInt64? { usage.residentBytes > 0 ? usage.residentBytes : nil }

    package init(_ setup: any NodeStart, _ metrics: MetricSnapshot, usage: ProcessStatistics = ProcessStatistics.read())
    {
        self.usage = usage
        uptime = MonotonicClock.now() - setup.started
        connections = (metrics.sum("active_connections") ?? 0) + (metrics.sum("resp_clients") ?? 0)
    }

    package static var all: [Metric<ProcessMetrics>] {
        [
            Metric("process_uptime_seconds", .gauge, "Time since the node started.") { $0.uptime.seconds },
            Metric("process_cpu_seconds_total", .counter, "User and system CPU time.") {
                $0.usage.userSeconds + $0.usage.systemSeconds
            },
            Metric("process_resident_memory_bytes", .gauge, "Resident memory.") { $0.resident },
            Metric("process_memory_limit_bytes", .gauge, "Memory of the machine, or its cgroup or ulimit if lower.") {
                (process: ProcessMetrics) -> UInt64? in
                process.resident == nil ? nil : MemoryHeadroom.total()
            },
            Metric("memory_per_connection_bytes", .gauge, "Resident memory divided by clients. Absent without any.") {
                (process: ProcessMetrics) -> Double? in
                guard let resident = process.resident, process.connections > 0 else { return nil }
                return (Double(resident) / process.connections).rounded()
            },
            Metric("process_open_fds", .gauge, "Open files and sockets.") { _ in DescriptorLimit.inUse() },
            Metric("process_max_fds", .gauge, "Limit of open files and sockets.") { _ in DescriptorLimit.current() },
        ]
    }

    package static var memory: [Metric<[(String, Int)]>] {
        let help = "Estimated size of the data in memory, by what holds it. Excludes allocator overhead."
        return [Metric("memory_held_bytes", .gauge, help, by: "holder") { $0 }]
    }

    package static var pressure: [Metric<MemoryPressure>] {
        let help = "0, or the stage from 1 to 3 at which requests that need memory are refused. Absent in Redis mode."
        return [Metric("memory_pressure", .gauge, help) { Int($0.rawValue) }]
    }
}
