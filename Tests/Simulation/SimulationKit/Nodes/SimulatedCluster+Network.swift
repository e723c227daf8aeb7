import Broker
import DequeModule
import Detours
import Hubs
import PeerProtocol
import Primitives
import Raft
import Rooms

/// What the mesh does with frames and connections.
extension SimulatedCluster {
    func send(_ batch: FrameBatch, from node: SimulatedNode) {
        var rest = batch.bytes[...]
        for frame in batch.frames {
            send(frame, Array(rest.prefix(frame.size)), from: node, to: batch.receiver)
            rest = rest.dropFirst(frame.size)
        }
    }

    private func send(_ frame: FrameBatch.Frame, _ bytes: [UInt8], from node: SimulatedNode, to id: NodeID) {
        let message: PeerMessage
        do {
            message = try PeerMessage(decoding: bytes[PeerFrame.prefixBytes...])
        } catch {
            return fail("a frame from \(node.id) to \(id) cannot be decoded: \(error)")
        }
        if case .raft(let group, let raft) = message { oracle.observe(raft, of: group, from: node) }
        let to = Int(id.rawValue) - 1
        let pair = network.pairs[network.pair(node.index, to)]
        guard pair.isConnected, network.believesUp[network.link(node.index, to)] else { return }
        network.traffic?.count(message, frame: bytes, from: node.id)
        let row = network.link(node.index, to)
        let lane = lane(of: frame, row)
        var delay = networkRandom.around(swarm.latency * network.directions[row].slowness)
        if lane == .bulk { delay = delay + swarm.latency * networkRandom.below(20) }
        let arrival = max(network.directions[row][lane].lastArrival, now + delay + .microseconds(20))
        network.directions[row][lane].lastArrival = arrival
        network.directions[row][lane].frames.append((arrival, bytes, frame.appendGroup))
        log { "\(node.id) -> \(id) \(SimulatedCluster.summary(message))" }
        schedule(nodes[to], .deliver(from: node.index, epoch: pair.epoch, lane), after: arrival - now)
    }

    /// Chooses the lane like a real mesh link.
    private func lane(of frame: FrameBatch.Frame, _ row: Int) -> PeerLane {
        if frame.lane == .bulk { return .bulk }
        guard let group = frame.appendGroup else { return .live }
        return network.directions[row].bulk.frames.contains { $0.group == group } ? .bulk : .live
    }

    func deliver(_ from: Int, _ epoch: UInt32, _ lane: PeerLane, to node: SimulatedNode) {
        let row = network.link(from, node.index)
        guard network.pairs[network.pair(from, node.index)].epoch == epoch,
            let first = network.directions[row][lane].frames.first, first.arrival <= now
        else { return }
        if isCut(from: from, to: node.index) {
            sometimes.note(.oneWay)
            return
        }
        network.directions[row][lane].frames.removeFirst()
        network.directions[row].heard = now
        if lane == .live, !network.directions[row].bulk.frames.isEmpty { sometimes.note(.bulkPassed) }
        let message: PeerMessage
        do {
            message = try PeerMessage(decoding: first.bytes[PeerFrame.prefixBytes...])
        } catch {
            return fail("a frame from \(from + 1) to \(node.id) cannot be decoded: \(error)")
        }
        trace.note(5, now.nanoseconds, UInt64(CRC32C.checksum(first.bytes)) << 16 | UInt64(from << 8 | node.index))
        log { "\(node.id) <- \(from + 1) \(SimulatedCluster.summary(message))" }
        let id = nodes[from].id
        let map = node.brokers[0].settings.hub.map
        if let partition = message.partition {
            return node.brokers[map.shard(of: partition)].onPeerMessage(from: id, message)
        }
        for (shard, broker) in node.brokers.enumerated() where message.concerns(shard: shard, shardOf: map.shard) {
            broker.onPeerMessage(from: id, message)
        }
    }

    // MARK: Connections

    /// Connects two nodes, retrying until it succeeds.
    func connect(_ a: Int, _ b: Int, after delay: Interval) {
        after(delay) { [unowned self] in
            guard nodes[a].isRunning, nodes[b].isRunning, !network.pairs[network.pair(a, b)].isConnected else { return }
            if network.isOpen(a, b), link(a, b, through: nil) { return }
            connect(a, b, after: networkRandom.milliseconds(10...60))
        }
    }

    /// A handshake over an open path. Returns false if it has failed.
    func link(_ a: Int, _ b: Int, through carrier: Int?) -> Bool {
        for (x, y) in [(a, b), (b, a)] {
            guard nodes[x].isRunning, !nodes[x].isPaused, !network.believesUp[network.link(x, y)] else { return false }
        }
        for (x, y) in [(a, b), (b, a)] {
            guard let reason = objection(of: nodes[x], to: nodes[y].process) ?? lack(of: nodes[y], knownBy: nodes[x])
            else { continue }
            refused(nodes[y], reason)
            return false
        }
        let pair = network.pair(a, b)
        network.pairs[pair] = Network.Pair(epoch: network.pairs[pair].epoch + 1, isConnected: true, carrier: carrier)
        log { "link \(a + 1)-\(b + 1) up" + (carrier.map { " through \($0 + 1)" } ?? "") }
        for (x, y) in [(a, b), (b, a)] {
            let row = network.link(x, y)
            network.believesUp[row] = true
            network.directions[row].begin(at: now)
            nodes[x].duplicates.accept(nodes[y].process)
            nodes[x].routes[y].linkCameUp(carrier == nil ? .direct : .detour, at: now)
            handle(.peerUp(y), at: nodes[x])
        }
        return true
    }

    /// Drops the connection and its frames in flight. Each side notices after its own delay.
    func drop(_ a: Int, _ b: Int, tellFirst: Interval?, tellSecond: Interval?) {
        let pair = network.pair(a, b)
        guard network.pairs[pair].isConnected else { return }
        network.pairs[pair] = Network.Pair(epoch: network.pairs[pair].epoch + 1)
        log { "link \(a + 1)-\(b + 1) down" }
        for (x, y, delay) in [(a, b, tellFirst), (b, a, tellSecond)] {
            let row = network.link(x, y)
            if !network.directions[row].isEmpty { sometimes.note(.linkReset) }
            network.directions[row].begin(at: now)
            if let delay, nodes[x].isRunning { schedule(nodes[x], .peerDown(y), after: delay) }
        }
        let latest = max(tellFirst ?? .zero, tellSecond ?? .zero)
        connect(a, b, after: latest + networkRandom.milliseconds(5...50))
    }

    func reset(_ a: Int, _ b: Int) {
        let late = networkRandom.chance(1, in: 4)
        drop(
            a,
            b,
            tellFirst: networkRandom.microseconds(0...2000),
            tellSecond: late ? networkRandom.milliseconds(20...300) : networkRandom.microseconds(0...2000)
        )
    }

    func cut(from a: Int, to b: Int) { network.directions[network.link(a, b)].cuts += 1 }

    func mend(from a: Int, to b: Int) {
        network.directions[network.link(a, b)].cuts -= 1
        releaseFrames(from: a, to: b)
        releaseFrames(ofDetours: detours(through: a, b))
    }

    func releaseFrames(ofDetours pairs: [(Int, Int)]) {
        for (a, b) in pairs {
            releaseFrames(from: a, to: b)
            releaseFrames(from: b, to: a)
        }
    }

    /// What was held back arrives now, in order, unless something else is still in its way.
    private func releaseFrames(from a: Int, to b: Int) {
        guard !isCut(from: a, to: b) else { return }
        let row = network.link(a, b)
        let epoch = network.pairs[network.pair(a, b)].epoch
        for lane in [PeerLane.live, .bulk] {
            for index in network.directions[row][lane].frames.indices {
                let arrival = max(network.directions[row][lane].frames[index].arrival, now)
                network.directions[row][lane].frames[index].arrival = arrival
                schedule(nodes[b], .deliver(from: a, epoch: epoch, lane), after: arrival - now)
            }
        }
    }

    static func summary(_ message: PeerMessage) -> String {
        switch message {
        case .raft(let group, let raft):
            switch raft.body {
            case .append(let request):
                return "\(group) append t\(raft.term) after \(request.previousIndex)/t\(request.previousTerm) "
                    + "+\(request.entries.count) commit \(request.commit)"
            default: return "\(group) t\(raft.term) \(raft.body)"
            }
        case .snapshotChunk(let chunk):
            return "chunk \(chunk.group) #\(chunk.descriptor.index) at \(chunk.offset)"
        case .publish(let stream):
            return "publish \(stream.partition) \(stream.relay.rawValue & 0xffff) attempt \(stream.attempt) "
                + "\(stream.first)+\(stream.commands.count)"
        case .publications(let partition, let room, _, let list):
            return "publications \(partition) \(room) \(list.first?.offset ?? 0)...\(list.last?.offset ?? 0)"
        case .fetched(let reply):
            return "fetched \(reply.room) token \(reply.token) \(reply.status) first \(reply.head.first) "
                + "next \(reply.head.next) +\(reply.publications.count)"
        case .fetch(let request):
            return "fetch \(request.room) token \(request.token) register \(request.register) "
                + "linearizable \(request.linearizable) from \(request.from) limit \(request.limit)"
        default: return "\(message)"
        }
    }
}
