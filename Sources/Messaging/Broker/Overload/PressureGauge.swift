import Hubs
import Primitives

/// Where the queue is that causes an overload.
package enum Bottleneck: String, CaseIterable, Sendable {
    /// The event loop: requests, fan-out, or anything else that needs the processor.
    case cpu
    /// Publishes wait for their owners and the disks of a quorum.
    case log
    case link
}

/// Tells standing queues from bursts and stalls. As in CoDel (RFC 8289), a queue only counts if it stays above its
/// target for a whole window.
struct PressureGauge {
    /// The queues at one tick, each as a multiple of its target.
    struct Sample {
        var cpu = 0.0
        var log = 0.0
        var link = 0.0
    }

    static let window = Interval.milliseconds(35)
    private static let fewestSamples = 3

    private var samples: [Sample] = []
    private var windowStart = Instant.zero
    private var standing = Sample()

    /// Returns true if this completes a window.
    mutating func add(_ sample: Sample, at now: Instant) -> Bool {
        samples.append(sample)
        guard samples.count >= PressureGauge.fewestSamples, now - windowStart >= PressureGauge.window else {
            return false
        }
        // A tick falls anywhere within a turn, so even a saturated loop has some on time. Their mean counts instead,
        // without the latest one, which may be a stall of the machine.
        let ticks = samples.map(\.cpu).sorted().dropLast()
        standing = Sample(
            cpu: ticks.reduce(0, +) / Double(ticks.count),
            log: samples.map(\.log).min() ?? 0,
            link: samples.map(\.link).min() ?? 0
        )
        samples.removeAll(keepingCapacity: true)
        windowStart = now
        return true
    }

    /// As of the last complete window.
    func pressure(at bottleneck: Bottleneck) -> Pressure {
        let load =
            switch bottleneck {
            case .cpu: standing.cpu
            case .log: standing.log
            case .link: standing.link
            }
        return load > 2 ? .severe : load > 1 ? .mild : .calm
    }
}
