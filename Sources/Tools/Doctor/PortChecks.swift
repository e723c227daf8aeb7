import ClusterConfiguration
import Glibc

/// Whether the node's ports are free, or in use by the node itself.
struct PortChecks {
    private struct Port: Hashable {
        let number: Int
        let transport: ProbeSocket.Transport
    }

    private let listeners: [NodeListener]
    /// The ids of the processes that listen on each port, as far as this user may see them.
    private var holders: [Port: Set<String>] = [:]

    init(_ listeners: [NodeListener]) {
        self.listeners = listeners
        var sockets: [String: Port] = [:]
        // The kernel's codes for a listening and an unconnected socket.
        for (transport, state) in [(ProbeSocket.Transport.tcp, "0A"), (.udp, "07")] {
            let rows = SystemText.rows("/proc/net/\(transport)") + SystemText.rows("/proc/net/\(transport)6")
            for row in rows where row.count > 9 && row[3] == state {
                guard let number = Int(row[1].suffix(4), radix: 16), listeners.map(\.port).contains(number) else {
                    continue
                }
                sockets["socket:[\(row[9])]"] = Port(number: number, transport: transport)
            }
        }
        guard !sockets.isEmpty else { return }
        for process in SystemText.names(in: "/proc") where Int(process) != nil {
            for descriptor in SystemText.names(in: "/proc/\(process)/fd") {
                guard let port = sockets[SystemText.link("/proc/\(process)/fd/\(descriptor)")] else { continue }
                holders[port, default: []].insert(process)
            }
        }
    }

    /// The process behind the admin port.
    var adminProcess: String? {
        listeners.first { $0.kind == .admin }.flatMap { holders[Port(number: $0.port, transport: .tcp)]?.min() }
    }

    /// - Parameter isRunning: the node answers on its admin port.
    func findings(_ names: NameChecks, isRunning: Bool) -> [Finding] {
        listeners.flatMap { listener in
            ports(of: listener).map {
                finding($0, listener.kind.rawValue, at: names.bindAddress(listener.host), isRunning)
            }
        }
    }

    /// The listeners whose port another process is using.
    func taken(_ names: NameChecks) -> [TakenPort] {
        listeners.compactMap { listener in
            guard let address = names.bindAddress(listener.host),
                let port = ports(of: listener).first(where: { isTaken($0, at: address) })
            else { return nil }
            return TakenPort(listener: listener, holder: holders[port]?.min().map { (program(of: $0), $0) })
        }
    }

    private func ports(of listener: NodeListener) -> [Port] {
        (listener.kind == .gossip ? [.tcp, .udp] : [.tcp]).map { Port(number: listener.port, transport: $0) }
    }

    private func isTaken(_ port: Port, at address: String) -> Bool {
        do { _ = try ProbeSocket(port.transport, boundTo: address, port.number) } catch {
            return error.code == EADDRINUSE
        }
        return false
    }

    private func program(of process: String) -> String {
        SystemText.rows("/proc/\(process)/comm").joined().joined(separator: " ")
    }

    private func finding(_ port: Port, _ setting: String, at address: String?, _ isRunning: Bool) -> Finding {
        let check = Check("port", "\(port.number)/\(port.transport)")
        guard let address else { return check(.unchecked, "\(setting) has no local address") }
        do {
            _ = try ProbeSocket(port.transport, boundTo: address, port.number)
            return isRunning
                ? check(.warning, "the running node does not listen on \(setting)", fix: "Restart the node")
                : check(.ok, "\(setting) is free")
        } catch {
            guard error.code == EADDRINUSE else {
                return check(.failed, "\(setting): \(error)", fix: "Use a port above 1023, on a local address")
            }
        }
        let fix = "Stop the program that `ss -tulpn` shows on this port, or choose another port"
        guard let processes = holders[port], let process = processes.min() else {
            let detail = "\(setting) is in use by a process that this user cannot see"
            return isRunning ? check(.unchecked, detail) : check(.failed, detail, fix: fix)
        }
        if isRunning, let adminProcess, processes.contains(adminProcess) {
            return check(.ok, "\(setting) is in use by this node")
        }
        let program = program(of: process)
        let detail = "\(setting) is in use by \(program) (pid \(process))"
        guard program == "vencejo", !isRunning else { return check(.failed, detail, fix: fix) }
        return check(.warning, detail, fix: "If that is this node, `vencejo status` and its log say why it is silent")
    }
}
