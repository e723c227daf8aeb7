import ClusterConfiguration
import EventLoops
import NIOCore
import Primitives

/// Resolves the configuration's hosts, once for all checks.
struct NameChecks: Sendable {
    private var lookups: [String: (answer: HostLookup, time: Interval)] = [:]

    init(resolving hosts: [String]) async {
        lookups = await withTaskGroup(of: (String, HostLookup, Interval).self) { group in
            for host in Set(hosts) where !host.isEmpty && IPAddress(host) == nil {
                group.addTask {
                    let start = MonotonicClock.now()
                    return (host, await HostLookup(host), MonotonicClock.now() - start)
                }
            }
            return await group.reduce(into: [:]) { $0[$1.0] = ($1.1, $1.2) }
        }
    }

    func addresses(_ host: String) -> [String] { lookups[host]?.answer.addresses ?? [host] }

    /// Where to listen for `host`, or nil if it is not this machine.
    func bindAddress(_ host: String) -> String? {
        if isMappedToLoopback(host) { return "0.0.0.0" }
        let local = addresses(host).filter { SocketAddress(literal: $0, port: 0)?.canBeBound == true }
        return local.first { !ClusterConfiguration.Node.isLoopback($0) } ?? local.first
    }

    func findings(listeningOn hosts: [String]) -> [Finding] {
        let resolved = lookups.sorted { $0.key < $1.key }.map { host, lookup in
            let check = Check("name", host)
            guard !lookup.answer.addresses.isEmpty else {
                return check(.failed, lookup.answer.failure, fix: "Add the name to DNS or /etc/hosts")
            }
            let detail = "resolves to \(addresses(host).joined(separator: ", ")) in \(lookup.time.preciseText)"
            if isMappedToLoopback(host) {
                return check(.warning, detail, fix: "In /etc/hosts, give \(host) an address that other machines reach")
            }
            return check(lookup.time < .seconds(1) ? .ok : .warning, detail, fix: "Check /etc/resolv.conf")
        }
        let local = Set(hosts).subtracting(["0.0.0.0", "::"]).sorted().map { host in
            let check = Check("name", host)
            return bindAddress(host) == nil
                ? check(
                    .failed,
                    "is not this machine",
                    fix: "Check --node and host. Behind NAT, set bind = \"0.0.0.0\""
                )
                : check(.ok, "is this machine")
        }
        return resolved + local
    }

    /// Debian maps a machine's own name to 127.0.1.1.
    private func isMappedToLoopback(_ host: String) -> Bool {
        let isLoopback = { (host: String) in ClusterConfiguration.Node.isLoopback(host) }
        return !isLoopback(host) && !addresses(host).isEmpty && addresses(host).allSatisfy(isLoopback)
    }
}
