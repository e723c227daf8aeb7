import Admin
import ClusterConfiguration
import EventLoops
import Glibc
import Primitives
import SystemOpenSSL

/// Checks the path to one other machine, where a node, a doctor or nothing may be listening. Blocks its thread.
struct PeerChecks: Sendable {
    static let clockFix = "Run a time service on every machine: apt install chrony"
    private static let waitFix = "Before the nodes start, run `vencejo doctor --wait 2m` on all machines at once"

    let configuration: ClusterConfiguration
    let peer: ClusterConfiguration.Node
    let addresses: [String]
    let probes: ProbeProtocol
    let responder: ProbeResponder?
    /// The report of this machine's node, if it is running.
    let status: StatusReport?
    let deadline: Instant

    private var mesh: Check { Check("network", "\(peer.id) mesh") }
    private var link: Check { Check("network", "\(peer.id) handshake") }
    private var datagrams: Check { Check("network", "\(peer.id) gossip/udp") }
    private var firewallFix: String {
        "Allow \(peer.meshPort)/tcp, \(peer.gossipPort)/tcp and \(peer.gossipPort)/udp between the machines, and check "
            + "their routes and MTU"
    }

    func run() -> [Finding] {
        var attempt = connect()
        while case .failure = attempt, !addresses.isEmpty, MonotonicClock.now() < deadline {
            usleep(250_000)
            attempt = connect()
        }
        switch attempt {
        case .failure(let error):
            let detail = "\(hostAndPort(peer.host, peer.meshPort)): \(error)"
            // A firewall that rejects connections looks the same as a port on which nothing listens yet.
            let isExpected = error.code == ECONNREFUSED && responder == nil && status == nil
            let fix = "Start \(peer.id), or `vencejo doctor --wait 2m` on its machine. \(firewallFix)"
            return [isExpected ? mesh(.unchecked, detail, fix: PeerChecks.waitFix) : mesh(.failed, detail, fix: fix)]
                + reportedByNode
        case .success(let (socket, address, time)):
            let isLinked = status?.nodes.contains { $0.name == peer.id && $0.state == "up" } == true
            guard !isLinked, let greeting = try? socket.receive(), greeting.starts(with: ProbeProtocol.greetingPrefix)
            else { return [roundTrip(time)] + gossipStream(address) + reportedByNode }
            return [roundTrip(time)] + gossipStream(address) + meetDoctor(at: address, greeting)
        }
    }

    /// - Parameter lead: how many milliseconds the other clock is ahead, give or take `error`.
    static func clock(of node: String, lead: Int64, error: UInt64 = 0) -> Finding {
        let least = lead.magnitude - min(error, lead.magnitude)
        return Check("clock", node)(
            least >= 1000 ? .failed : least >= 250 ? .warning : error >= 250 ? .unchecked : .ok,
            "\(lead.magnitude)\(error > 0 ? " ± \(error)" : "") ms \(lead < 0 ? "behind" : "ahead of") this machine",
            fix: clockFix
        )
    }

    private func connect() -> Result<(ProbeSocket, String, Interval), ProbeError> {
        var failure = ProbeError("the name does not resolve")
        for address in addresses {
            do {
                let socket = try ProbeSocket(.tcp, connectedTo: address, peer.meshPort)
                return .success((socket, address, try socket.roundTrip()))
            } catch {
                failure = error
            }
        }
        return .failure(failure)
    }

    private func roundTrip(_ time: Interval) -> Finding {
        let limit = configuration.liveness.suspect
        return mesh(
            time >= limit ? .failed : time * 4 > limit ? .warning : .ok,
            "\(hostAndPort(peer.host, peer.meshPort)) accepts connections, round trip \(time.preciseText)",
            fix: "Move the nodes closer together, or raise liveness.suspect_ms to at least four round trips"
        )
    }

    private func gossipStream(_ address: String) -> [Finding] {
        guard configuration.gossips else { return [] }
        let (check, target) = (Check("network", "\(peer.id) gossip/tcp"), hostAndPort(peer.host, peer.gossipPort))
        do {
            _ = try ProbeSocket(.tcp, connectedTo: address, peer.gossipPort)
            return [check(.ok, "\(target) accepts connections")]
        } catch {
            // A node opens this port only once its cluster has formed.
            return [check(error.code == ECONNREFUSED ? .warning : .failed, "\(target): \(error)", fix: firewallFix)]
        }
    }

    /// Without a doctor at the other end, only a running node knows the rest.
    private var reportedByNode: [Finding] {
        func unchecked(_ check: Check) -> Finding {
            check(.unchecked, "needs a doctor on \(peer.id)", fix: PeerChecks.waitFix)
        }
        var findings = configuration.gossips ? [unchecked(datagrams)] : []
        let other = status?.nodes.first { $0.name == peer.id }
        if let other {
            let detail = "the running node sees \(peer.id) as \(other.state)"
            let result: Finding.Status = other.state == "up" ? .ok : other.state == "leaving" ? .warning : .failed
            findings.append(link(result, detail, fix: "`vencejo status` and the nodes' logs have the reason"))
        } else {
            findings.append(unchecked(link))
        }
        guard other?.state == "up", let theirs = other?.clockSkewMilliseconds,
            let ours = status?.nodes.first(where: { $0.name == probes.node })?.clockSkewMilliseconds
        else { return findings + [unchecked(Check("clock", peer.id))] }
        return findings + [PeerChecks.clock(of: peer.id, lead: theirs &- ours)]
    }

    private func meetDoctor(at address: String, _ greeting: [UInt8]) -> [Finding] {
        do {
            guard greeting == probes.greeting else { throw ProbeError("only one of the two has a mesh certificate") }
            let clock = try exchange(with: address, rounds: 5)
            let gossip = configuration.gossips ? [try gossipDatagrams(address)] : []
            _ = try? exchange(with: address, rounds: 1, isLast: true)
            linger(until: max(deadline, MonotonicClock.now() + .seconds(15)))
            let detail = "same cluster secret" + (probes.tls == nil ? "" : ", certificates accepted")
            return gossip + [link(.ok, detail), clock]
        } catch {
            linger(until: MonotonicClock.now() + .seconds(5))
            let isNetwork = ((error as? ProbeError)?.code ?? 0) != 0
            let fix = isNetwork ? firewallFix : "Use the same cluster.toml, secrets and mesh CA on every machine"
            let rest = (configuration.gossips ? [datagrams] : []) + [Check("clock", peer.id)]
            return [link(.failed, "\(error)", fix: fix)] + rest.map { $0(.unchecked, "needs a handshake") }
        }
    }

    /// Gives the other doctor time to finish its own probes.
    private func linger(until end: Instant) {
        while responder?.hasServed(peer.id) == false, MonotonicClock.now() < end { usleep(50_000) }
    }

    /// Compares the clocks as NTP does, trusting the fastest round most.
    private func exchange(with address: String, rounds: Int, isLast: Bool = false) throws -> Finding {
        let socket = try ProbeSocket(.tcp, connectedTo: address, peer.meshPort)
        guard try socket.receive() == probes.greeting else { throw ProbeError(code: EPROTO) }
        let session = try probes.tls.map { try TLSSession(connecting: $0) }
        try session?.start()
        let stream = ProbeProtocol.Stream(socket: socket, session: session)
        var best: (lead: Int64, error: UInt64) = (0, .max)
        for _ in 0..<rounds {
            let (start, sent) = (MonotonicClock.now(), WallClock.ofMachine())
            try stream.send(probes.encode(isLast: isLast))
            let answer = try probes.decode(stream.receive())
            let half = (MonotonicClock.now() - start).milliseconds / 2
            guard answer.node == peer.id else { throw ProbeError("\(answer.node) answers at this address") }
            if half + 1 < best.error { best = (Int64(bitPattern: answer.time &- sent &- half), half + 1) }
        }
        return PeerChecks.clock(of: peer.id, lead: best.lead, error: best.error)
    }

    private func gossipDatagrams(_ address: String) throws -> Finding {
        var (answered, lost) = (0, 0)
        while answered + lost < 20, lost < 3 {
            let socket = try ProbeSocket(.udp, connectedTo: address, peer.gossipPort)
            let packet = try probes.encode(size: ProbeProtocol.datagramSize)
            try? socket.send(packet)
            if (try? socket.receive()) == packet { answered += 1 } else { lost += 1 }
        }
        let detail = "\(answered) of \(answered + lost) packets came back"
        return datagrams(answered == 0 ? .failed : lost > 0 ? .warning : .ok, detail, fix: firewallFix)
    }
}
