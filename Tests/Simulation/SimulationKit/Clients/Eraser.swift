import Broker
import DiskSimulation
import Hubs
import Primitives
import Rooms

/// A backend that publishes secrets in a room of its own, and erases some of them. No read may return one after that,
/// and in the end no disk of either region may have one.
final class Eraser: Client {
    private enum Purpose {
        case publish(secret: Int)
        case erase(secret: Int)
        /// The number of secrets that had been erased when it was sent.
        case read(erased: Int)
        case lastErasure
    }

    /// In an editable room, secrets also have folded copies, which may be spilled to the log.
    private var room: RoomName { RoomName(simulation.scenario.has(.edits) ? "edit:erased" : "erased") }

    private var secrets = 0
    private var stored: [(secret: Int, position: Position)] = []
    /// In the order of their acknowledgements.
    private var erased: [Int] = []
    private var requests: [UInt64: Purpose] = [:]
    /// Whether the cluster has accepted the last erasure, or is below the feature level. Nil until it has answered.
    private var isSupported: Bool?

    /// The ledger takes it for message 0, like a marker.
    private static func text(_ secret: Int) -> String { "\"secret-\(secret)-\"" }

    override func begin() { step() }

    private func step() {
        guard !isStopped else { return }
        if connection != nil || connect() != nil { act() }
        after(simulation.clientRandom.around(.milliseconds(30)) + .milliseconds(1)) { [unowned self] in step() }
    }

    private func act() {
        let (command, room) = (self.command(), self.room)
        switch simulation.clientRandom.below(4) {
        case 0 where !stored.isEmpty:
            let (secret, position) = stored.remove(at: Int(simulation.clientRandom.below(UInt64(stored.count))))
            erase(.messages([position.offset]), epoch: position.epoch, as: .erase(secret: secret))
            request { broker, _ in
                // An earlier erasure counts as finished, so that replicas and the standby have to agree on that too.
                if let mark = broker.partitionState(broker.partition(of: room))?.erasures.newest {
                    broker.hub.perform(.nobody, .finishErasures(room, upTo: mark))
                }
                for row in broker.keyPurgeProgress {
                    broker.purgeKeys(of: PartitionID(UInt32(row.partition)), messages: row.published, erasures: 0)
                }
            }
        case 1:
            requests[command] = .read(erased: erased.count)
            let since = Position(epoch: 0, offset: simulation.clientRandom.below(UInt64(secrets + 1)))
            request { broker, session in
                let token = RequestToken(session: session, command: command)
                broker.hub.history(token, room: room, since: since, limit: 30, reverse: false)
            }
        default:
            secrets += 1
            requests[command] = .publish(secret: secrets)
            let body = MessageBody(payload: ArraySlice(Eraser.text(secrets).utf8)).encoded()
            request { broker, session in
                broker.hub.publish(RequestToken(session: session, command: command), room: room, body: body[...])
            }
        }
    }

    private func erase(_ scope: ErasureScope, epoch: UInt64, as purpose: Purpose) {
        let (command, operation) = (self.command(), RoomOperation.erase(room, scope, epoch: epoch))
        requests[command] = purpose
        request { broker, session in broker.hub.perform(RequestToken(session: session, command: command), operation) }
    }

    override func published(_ command: UInt64, _ result: Result<PublishOutcome, RequestError>) {
        guard let asked = requests.removeValue(forKey: command) else { return }
        switch (asked, result) {
        case (.publish(let secret), .success(.appended(let position))): stored.append((secret, position))
        case (.erase(let secret), .success): erased.append(secret)
        case (.erase(let secret), .failure(.refused(let outcome))) where !simulation.mayHaveLostWrites:
            simulation.fail("secret \(secret) cannot be erased: \(outcome)")
        case (.lastErasure, .success): isSupported = true
        case (.lastErasure, .failure(.editsUnsupported)): isSupported = false
        default: break
        }
    }

    override func history(_ command: UInt64, _ result: Result<HistoryResult, RequestError>) {
        guard case .read(let count)? = requests.removeValue(forKey: command), case .success(let page) = result,
            connection?.isToPrimary == true, !simulation.mayHaveLostWrites
        else { return }
        let forbidden = Set(erased.prefix(count).map { Eraser.text($0) })
        for publication in page.publications {
            let payload: ArraySlice<UInt8> = (try? MessageBody(decoding: publication.body))?.payload ?? []
            let text = String(decoding: payload, as: UTF8.self)
            if forbidden.contains(text) { simulation.fail("a history has \(text) after its erasure") }
            if let kept = stored.first(where: { $0.position.offset == publication.offset }),
                text != Eraser.text(kept.secret)
            {
                simulation.fail("a history has \(text) in place of secret \(kept.secret), which was not erased")
            }
        }
    }

    // MARK: The end

    override func check(in cluster: SimulatedCluster) {
        // Lost writes include erasures.
        let isWhole = simulation.mayHaveLostWrites || simulation.clientRandom.chance(1, in: 4)
        var retryAt = Instant.zero
        simulation.wait(.seconds(60), "the last erasure is answered") {
            if isSupported == nil, simulation.now >= retryAt {
                retryAt = simulation.now + .seconds(3)
                disconnect(isAbrupt: false)
                if connect(to: cluster) != nil { erase(isWhole ? .room : .messages([]), epoch: 0, as: .lastErasure) }
            }
            return isSupported != nil
        }
        guard isSupported == true else { return }
        let partition = cluster.swarm.partition(of: room)
        // A node of the standby may still be leaving.
        var nodes: [SimulatedNode] { simulation.clusters.flatMap(\.nodes).filter { !$0.isOutside && !$0.isAbandoned } }
        let goal: UInt64 = cluster.nodes.compactMap { progress(of: partition, at: $0)?.applied }.max() ?? 0
        var slow = ""
        // A new replica reports nothing until its snapshot has arrived, which starts again if the purge overtakes it.
        let timeout = simulation.clusters.map(\.quietTimeout).max() ?? .zero
        let isComplete = simulation.wait(timeout, "erasure \(goal) leaves the disk of \(slow)") {
            guard let node = nodes.first(where: { !hasPurged(partition, upTo: goal, at: $0) }) else { return true }
            let purged: UInt64? = progress(of: partition, at: node)?.purged
            slow = "\(node.cluster.name) node \(node.id), which reports \(purged.map { "\($0)" } ?? "no replica")"
            return false
        }
        guard isComplete else { return }
        let texts: [String] = isWhole ? ["\"secret-"] : erased.map { Eraser.text($0) }
        for node in nodes { search(node, for: texts) }
        if !erased.isEmpty { simulation.sometimes.note(.erasedFromDisks) }
    }

    private func progress(of partition: PartitionID, at node: SimulatedNode) -> ErasureProgress? {
        guard node.isRunning, !node.isAbandoned else { return nil }
        let rows = node.broker(of: GroupID(partition: partition)).erasureProgress
        return rows.first { $0.partition == Int(partition.rawValue) }
    }

    /// Asks what `vencejo erase` would ask.
    private func hasPurged(_ partition: PartitionID, upTo goal: UInt64, at node: SimulatedNode) -> Bool {
        guard node.isRunning else { return false }
        if let row = progress(of: partition, at: node) { return row.purged >= goal }
        return node.cluster.purge(GroupID(partition: partition), below: 0, at: node)
    }

    private func search(_ node: SimulatedNode, for texts: [String]) {
        // The checkpoints of backups are removed by their operator.
        for path in node.disk.files where !path.split(separator: "/").contains(where: { $0.hasPrefix("backup") }) {
            let contents = FileContents(node.disk.bytes(of: path) ?? [], path: path)
            if let text = texts.first(where: { contents.contains($0) }) {
                node.cluster.fail("node \(node.id) has \(text) in \(path) after its erasure")
            }
        }
    }
}
