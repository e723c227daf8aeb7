import ClusterConfiguration
import EventLoops
import Glibc
import NodeMonitoring

/// Compares the kernel's limits with what the configuration needs.
struct KernelChecks {
    let configuration: ClusterConfiguration
    /// Returns the numbers of a sysctl, or none if it cannot be read.
    var read: (String) -> [UInt64] = { name in
        SystemText.rows("/proc/sys/" + String(name.map { $0 == "." ? "/" : $0 })).joined().compactMap { UInt64($0) }
    }

    var sysctls: [Finding] {
        let connections = configuration.limits.maxConnections + configuration.resp.maxClients
        let tracking = "net.netfilter.nf_conntrack_max"
        var findings = [
            sysctl("net.core.somaxconn", atLeast: configuration.gateway.listenBacklog, for: "gateway.listen_backlog"),
            // A link carries at most one buffer per round trip.
            sysctl("net.ipv4.tcp_rmem", atLeast: 1 << 20, for: "replication"),
            sysctl("net.ipv4.tcp_wmem", atLeast: 1 << 20, for: "replication"),
            sysctl("fs.file-max", atLeast: 2 * connections, for: "the connection limits"),
        ]
        // It exists only if a firewall tracks connections.
        if !read(tracking).isEmpty {
            findings.append(sysctl(tracking, atLeast: 2 * connections, for: "the connection limits"))
        }
        return findings + [ephemeralPorts]
    }

    /// - Parameter process: the id of the running node.
    func openFiles(of process: String?, _ account: ServiceAccount) -> Finding {
        let check = Check("kernel", "open files")
        let (limit, source): (UInt64?, String)
        if let process {
            let row = SystemText.rows("/proc/\(process)/limits").first { $0.starts(with: ["Max", "open", "files"]) }
            limit = row?.dropFirst(3).first.flatMap { UInt64($0) }
            source = "the running node"
        } else if account.isUnit {
            limit = account.openFiles
            source = "the systemd unit"
        } else {
            limit = DescriptorLimit.raise().soft
            source = "a node started from this shell"
        }
        guard let limit else { return check(.unchecked, "cannot read the limit of \(source)") }
        let effective = min(limit, read("fs.nr_open").first ?? .max)
        let warning = NodeWarnings.descriptors(configuration, limit: effective)
        return check(warning == nil ? .ok : .warning, "\(effective) for \(source)", fix: warning)
    }

    static var timeService: Finding {
        let check = Check("clock", "time service")
        // The Glibc module lacks adjtimex(2). A zeroed `struct timex` changes nothing, and the result is the state.
        typealias Query = @convention(c) (UnsafeMutableRawPointer) -> Int32
        guard let query = dlsym(nil, "adjtimex") else { return check(.unchecked, "the C library has no adjtimex") }
        var timex = [Int64](repeating: 0, count: 64)
        let state = unsafeBitCast(query, to: Query.self)(&timex)
        let timeError = 5
        guard state >= 0 else { return check(.unchecked, "adjtimex: \(ProbeError())") }
        return state != timeError
            ? check(.ok, "the kernel's clock is synchronized")
            : check(.warning, "the kernel's clock is not synchronized", fix: PeerChecks.clockFix)
    }

    /// Judges the last number, which is the maximum where there are several.
    private func sysctl(_ name: String, atLeast needed: Int, for purpose: String) -> Finding {
        let check = Check("kernel", name)
        let values = read(name)
        guard let value = values.last else { return check(.unchecked, "cannot be read") }
        return check(
            value < needed ? .warning : .ok,
            "\(value); at least \(needed) for \(purpose)",
            fix: command(name, Array(values.dropLast()) + [UInt64(needed)])
        )
    }

    private var ephemeralPorts: Finding {
        let name = "net.ipv4.ip_local_port_range"
        let check = Check("kernel", name)
        let range = read(name)
        guard range.count == 2, range[0] <= range[1] else { return check(.unchecked, "cannot be read") }
        let count = range[1] - range[0] + 1
        let detail = "\(count) ports for outgoing connections"
        return check(count < 10_000 ? .warning : .ok, detail, fix: command(name, [32768, 60999]))
    }

    private func command(_ name: String, _ values: [UInt64]) -> String {
        "sysctl -w '\(name)=\(values.map { "\($0)" }.joined(separator: " "))' >>/etc/sysctl.d/90-vencejo.conf"
    }
}
