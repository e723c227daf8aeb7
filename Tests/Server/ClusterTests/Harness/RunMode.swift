import TestKit
import Testing

/// How a test's nodes share their rooms. The same behaviour is expected on either backplane, and when another cluster's
/// Redis listener stands in for Redis.
enum RunMode: String, CaseIterable, CustomTestStringConvertible {
    case cluster, redis, shim

    var testDescription: String { self == .shim ? "redis, over a cluster's Redis listener" : rawValue }

    /// The modes that this machine can run. `shim` needs a second cluster, so quick runs prefer redis-server.
    static var here: [RunMode] {
        RedisProcess.isInstalled ? Effort.of([.cluster, .redis], thorough: allCases) : [.cluster, .shim]
    }

    /// For a test of a client protocol, whose edge is the same on every backplane.
    static var forProtocols: [RunMode] { Effort.of([.cluster], thorough: here) }

    var options: ProcessCluster.Options {
        var options = ProcessCluster.Options()
        options.mode = rawValue
        return options
    }
}
