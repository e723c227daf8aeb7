import Detours
import EventLoops
import Primitives

/// Watches the paths to the peers of a `Mesh`: measures their packet loss, arranges detours around blocked ones
/// (`Route`), and carries the detours of others (`Tunnels`). Peers have the same indices as in the mesh.
///
/// Confined to the mesh's loop. It is a class because resetting a link calls back into it.
final class MeshPaths {
    private struct PeerPath {
        /// Nil if detours are off.
        var route: Route?
        var loss = LossMeter()
        /// The peer's identity on the latest link.
        var lastNode = NodeID(0)
    }

    /// How many nodes are asked at a time whether they hear a silent peer.
    private static let nodesAsked = 3

    private var paths: [PeerPath] = []
    private var lossy: [NodeID] = []
    private var nextLossSample = Instant.zero
    /// Nil until `watch`.
    private var tunnels: Tunnels?
    private var random = Xoshiro256(seed: UInt64.random(in: .min ... .max))

    func addPeer(detourAfter: Interval?, isDialler: Bool) {
        let route = detourAfter.map { Route(timeout: $0, isDialler: isDialler, now: MonotonicClock.now()) }
        paths.append(PeerPath(route: route))
    }

    func watch(on shard: Shard, settings: StreamSettings) {
        tunnels = tunnels ?? Tunnels(shard: shard, settings: settings)
    }

    /// Returns the peers whose paths lose packets, if they have changed.
    func tick(_ mesh: Mesh) -> [NodeID]? {
        guard let tunnels else { return nil }
        tunnels.tick(mesh.now)
        askForDetours(in: mesh)
        return mesh.now >= nextLossSample ? measureLoss(in: mesh) : nil
    }

    func linkCameUp(_ link: MeshLink, to index: Int, at now: Instant) {
        paths[index].route?.linkCameUp(link.path, at: now)
        paths[index].loss.beginConnection()
        paths[index].lastNode = link.node
    }

    func linkWentDown(to index: Int, at now: Instant) { paths[index].route?.linkWentDown(at: now) }

    // MARK: Packet loss

    func isLossy(_ index: Int, at now: Instant) -> Bool { paths[index].loss.isLossy(at: now) }
    func roundTrip(_ index: Int) -> Interval { paths[index].loss.roundTrip }

    private func measureLoss(in mesh: Mesh) -> [NodeID]? {
        let now = mesh.now
        nextLossSample = now + LossMeter.interval
        var found: [NodeID] = []
        for index in paths.indices where mesh.peer(at: index) != nil {
            let link = mesh.currentLink(at: index)
            if let link, let sample = LossMeter.Sample(socket: link.stream.number) {
                paths[index].loss.note(sample, at: now)
            }
            if isLossy(index, at: now) {
                found.append(paths[index].lastNode)
            } else if let link, lossy.contains(link.node),
                paths[index].loss.startRenewal(ofConnectionFrom: link.since, at: now)
            {
                link.reset("the packet loss has ended")
            }
        }
        guard found != lossy else { return nil }
        lossy = found
        return found
    }

    // MARK: Detours

    func needsDirectLink(to index: Int, in mesh: Mesh) -> Bool {
        paths[index].route?.needsDirectLink(heard: mesh.currentLink(at: index)?.heard, at: mesh.now) != false
    }

    /// Whether the link that a dialled detour was to replace has recovered meanwhile.
    func isNeedless(_ link: MeshLink, in mesh: Mesh) -> Bool {
        guard link.path == .detour, let index = link.expected, let old = mesh.currentLink(at: index) else {
            return false
        }
        return paths[index].route?.isBlocked(heard: old.heard, at: mesh.now) == false
    }

    private func askForDetours(in mesh: Mesh) {
        for index in paths.indices {
            guard let name = mesh.peer(at: index)?.name else { continue }
            let heard = mesh.currentLink(at: index)?.heard
            guard paths[index].route?.startQuestion(heard: heard, at: mesh.now) == true else { continue }
            var others = paths.indices.filter { $0 != index && mayCarryDetour(to: $0, in: mesh) }
            others.shuffle(using: &random)
            // The quickest to offer may be unable to open the tunnel.
            let count = paths[index].route?.hasTriedDetour == true ? 1 : MeshPaths.nodesAsked
            for other in others.prefix(count) { mesh.currentLink(at: other)?.send(.question(name)) }
        }
    }

    /// Whether the peer can be one end of a leg of a detour.
    private func mayCarryDetour(to index: Int, in mesh: Mesh) -> Bool {
        guard let link = mesh.currentLink(at: index), link.supportsDetours else { return false }
        guard let peer = mesh.peer(at: index), peer.port != 0, !isLossy(index, at: mesh.now) else { return false }
        return paths[index].route?.mayCarryDetour(heard: link.heard, at: mesh.now) == true
    }

    func receive(_ frame: DetourFrame, on link: MeshLink, in mesh: Mesh) {
        switch frame {
        case .question(let name):
            guard let index = mesh.peerIndex(named: name), mayCarryDetour(to: index, in: mesh),
                let peer = mesh.peer(at: index),
                let ticket = tunnels?.makeTicket(from: link.name, to: peer, at: mesh.now)
            else { return }
            link.send(.offer(name, ticket: ticket))
        case .offer(let name, let ticket):
            guard let index = mesh.peerIndex(named: name), let carrier = link.expected else { return }
            let heard = mesh.currentLink(at: index)?.heard
            switch paths[index].route?.takeOffer(heard: heard, at: mesh.now) {
            case .dialDirectly: mesh.dialDirectly(index)
            case .takeDetour:
                link.send(.acceptance)
                mesh.dial(index, through: carrier, ticket: ticket)
            case .ignore, nil: break
            }
        case .acceptance: break
        }
    }

    /// Takes over the stream, unless the ticket is not valid.
    func openTunnel(_ stream: ByteStream, ticket: [UInt8]) -> Bool { tunnels?.open(stream, ticket: ticket) == true }

    func closeTunnels() { tunnels?.closeAll() }
}
