import FoundationEssentials
import Glibc

/// Runs each node in its own network namespace. A bridge connects them, and packets between them can be dropped.
///
/// This process has its own network namespace with the bridge, and its own mount namespace with the names. The kernel
/// removes everything when the last process in the namespaces exits, for whatever reason. There is no connection to
/// other networks.
struct FaultNetwork: Sendable {
    /// Packets from one node to another that are dropped. The receiver drops them, so the sender does not notice.
    struct Drop: Equatable, Sendable {
        var from: Int
        var to: Int
        /// The percentage of packets that are dropped.
        var percent = 100
        /// Packets of up to this many bytes pass.
        var above = 0
    }

    /// The names of the nodes' namespaces, which are also those of the bridge's ports.
    let names: [String]
    let hosts: [String]

    static let hostOfClients = "10.77.0.254"
    private static let table = "add table ip faults; add chain ip faults input { type filter hook input priority 0; }"

    /// Requires root in separate network and mount namespaces.
    init(nodes: Int) throws {
        let prefix = "v\(getpid())"
        names = (1...nodes).map { "\(prefix)n\($0)" }
        hosts = (1...nodes).map { "10.77.0.\($0)" }
        let bridge = "\(prefix)br"
        try FileManager.default.createDirectory(atPath: "/run/netns", withIntermediateDirectories: true)
        try SystemTool.run("mount", "-t", "tmpfs", "none", "/run/netns")
        try SystemTool.run("ip", "link", "set", "lo", "up")
        try SystemTool.run("ip", "link", "add", bridge, "type", "bridge")
        try SystemTool.run("ip", "addr", "add", "\(Self.hostOfClients)/24", "dev", bridge)
        try SystemTool.run("ip", "link", "set", bridge, "up")
        for (name, host) in zip(names, hosts) {
            try SystemTool.run("ip", "netns", "add", name)
            try SystemTool.run("ip", "link", "add", name, "type", "veth", "peer", "name", "eth0", "netns", name)
            try SystemTool.run("ip", "link", "set", name, "master", bridge, "up")
            try SystemTool.run("ip", "-n", name, "addr", "add", "\(host)/24", "dev", "eth0")
            try SystemTool.run("ip", "-n", name, "link", "set", "eth0", "up")
            try SystemTool.run("ip", "-n", name, "link", "set", "lo", "up")
        }
    }

    /// Why packets cannot be dropped on this machine. Nil if they can.
    static var dropIsMissing: String? { SystemTool.find("nft") == nil ? "no nft found" : nil }

    /// Returns the command that starts a program in a node's namespace. The process keeps its pid.
    func launcher(_ node: Int) throws -> [String] {
        guard let nsenter = SystemTool.find("nsenter") else { throw BenchError("no nsenter found") }
        return [nsenter, "--net=/run/netns/\(names[node])"]
    }

    /// Drops these packets from now on, and no others.
    func drop(_ drops: [Drop]) throws {
        guard let nft = SystemTool.find("nft") else { throw BenchError("no nft found") }
        for node in names.indices {
            try SystemTool.run(launcher(node) + [nft, Self.rules(of: node, hosts: hosts, drops)])
        }
    }

    /// Returns the complete rule set of one node for nft, which replaces the previous rules atomically.
    static func rules(of node: Int, hosts: [String], _ drops: [Drop]) -> String {
        var text = "\(table); flush chain ip faults input"
        for drop in drops where drop.to == node {
            let chance = drop.percent < 100 ? " numgen random mod 100 < \(drop.percent)" : ""
            let length = drop.above > 0 ? " meta length > \(drop.above)" : ""
            text += "; add rule ip faults input ip saddr \(hosts[drop.from])\(length)\(chance) drop"
        }
        return text
    }

    /// Drops packets in both directions between each of `some` and each of the `others`.
    static func cut(_ some: [Int], from others: [Int], percent: Int = 100, above: Int = 0) -> [Drop] {
        some.flatMap { one in
            others.flatMap { other in
                [
                    Drop(from: one, to: other, percent: percent, above: above),
                    Drop(from: other, to: one, percent: percent, above: above),
                ]
            }
        }
    }

    /// Disconnects the node from all other nodes and clients, or connects it again.
    func setLink(_ node: Int, isUp: Bool) throws {
        try SystemTool.run("ip", "link", "set", names[node], isUp ? "up" : "down")
    }
}
