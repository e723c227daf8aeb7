import Broker
import DiskSimulation
import Hubs
import Primitives
import Rooms

/// A backend that publishes secrets in a room of its own, and erases some of them. No read may return one after that,
/// and in the end no disk of either region may have one. That includes copies in another room, like dead letters, and
/// the commands of scripts in the logs of keys.
final class Eraser: Client {
    private enum Purpose {
        case publish(secret: Int)
        case erase(secret: Int)
        /// The number of secrets that had been erased when it was sent.
        case read(erased: Int)
        case copies
        case lastErasure
    }

    /// In an editable room, secrets also have folded copies, which may be spilled to the log.
    private var room: RoomName { RoomName(simulation.scenario.has(.edits) ? "edit:erased" : "erased") }

    private static let roomOfCopies = RoomName("erased-copies")

    private let scripts: SecretScripts?
    private var secrets = 0
    private var stored: [(secret: Int, position: Position)] = []
    /// In the order of their acknowledgements.
    private var erased: [Int] = []
    private var requests: [UInt64: Purpose] = [:]
    /// Whether the cluster has accepted the last erasure, or is below the feature level. Nil until it has answered.
    private var isSupported: Bool?
    private var onCopies: (([Publication]) -> Void)?

    /// The ledger takes it for message 0, like a marker.
    private static func text(_ secret: Int) -> String { "\"secret-\(secret)-\"" }

    init(_ simulation: Simulation, scripts: SecretScripts?) {
        self.scripts = scripts
        super.init(simulation)
    }

    override func begin() { step() }

    private func step() {
        guard !isStopped else { return }
        if connection != nil || connect() != nil { act() }
        after(simulation.clientRandom.around(.milliseconds(30)) + .milliseconds(1)) { [unowned self] in step() }
    }

    private func act() {
        let command = self.command()
        let room = self.room
        switch simulation.clientRandom.below(4) {
        case 0 where !stored.isEmpty:
            let (secret, position) = stored.remove(at: Int(simulation.clientRandom.below(UInt64(stored.count))))
            erase(.messages([position.offset]), in: room, epoch: position.epoch, as: .erase(secret: secret))
            request { broker, _ in
                // An earlier erasure counts as finished, so that replicas and the standby have to agree on that too.
                if let mark = broker.partitionState(broker.partition(of: room))?.erasures.newest {
                    let stage: ErasureLedger.Stage = mark.number.isMultiple(of: 2) ? .searched : .finished
                    broker.hub.perform(.nobody, .advanceErasures(room, to: stage, upTo: mark))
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

    private func copy(_ secret: Int, at position: Position) {
        var copy = MessageBody(payload: ArraySlice(Eraser.text(secret).utf8))
        // The clocks of two owners can be far apart here.
        let original = Publication(offset: position.offset, timestamp: 1, body: copy.encoded()[...])
        copy.origin = MessageOrigin(copying: original, of: room, epoch: position.epoch)
        request { broker, _ in
            if broker.hub.acceptsOperations {
                broker.hub.publish(.nobody, room: Eraser.roomOfCopies, body: copy.encoded()[...])
            }
        }
    }

    private func erase(_ scope: ErasureScope, in room: RoomName, epoch: UInt64, as purpose: Purpose) {
        let command = self.command()
        let operation = RoomOperation.erase(room, scope, epoch: epoch)
        requests[command] = purpose
        request { broker, session in broker.hub.perform(RequestToken(session: session, command: command), operation) }
    }

    override func published(_ command: UInt64, _ result: Result<PublishOutcome, RequestError>) {
        guard let asked = requests.removeValue(forKey: command) else { return }
        switch (asked, result) {
        case (.publish(let secret), .success(.appended(let position))):
            stored.append((secret, position))
            guard secret.isMultiple(of: 3) else { return }
            after(.milliseconds(1)) { [unowned self] in if !isStopped, connection != nil { copy(secret, at: position) }
            }
        case (.erase(let secret), .success): erased.append(secret)
        case (.erase(let secret), .failure(.refused(let outcome))) where !simulation.mayHaveLostWrites:
            simulation.fail("secret \(secret) cannot be erased: \(outcome)")
        case (.lastErasure, .success): isSupported = true
        case (.lastErasure, .failure(.editsUnsupported)): isSupported = false
        default: break
        }
    }

    override func history(_ command: UInt64, _ result: Result<HistoryResult, RequestError>) {
        guard let asked = requests.removeValue(forKey: command), case .success(let page) = result else { return }
        if case .copies = asked { onCopies?(page.publications) }
        guard case .read(let count) = asked, connection?.isToPrimary == true, !simulation.mayHaveLostWrites else {
            return
        }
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
        guard eraseForGood(isWhole ? .room : .messages([]), in: room, of: cluster), eraseCopies(in: cluster) else {
            return
        }
        var texts: [String] = isWhole ? ["\"secret-"] : erased.map { Eraser.text($0) }
        if let scripted = scripts?.published, !scripted.isEmpty, !simulation.mayHaveLostWrites {
            guard purgeKeys(of: cluster), eraseForGood(.room, in: SecretScripts.room, of: cluster) else { return }
            texts += scripted
        }
        for node in nodes { search(node, for: texts) }
        if !erased.isEmpty { simulation.sometimes.note(.erasedFromDisks) }
    }

    /// A node of the standby may still be leaving.
    private var nodes: [SimulatedNode] {
        simulation.clusters.flatMap(\.nodes).filter { !$0.isOutside && !$0.isAbandoned }
    }

    /// A new replica reports nothing until its snapshot has arrived, which starts again if the purge overtakes it.
    private var purgeTimeout: Interval { simulation.clusters.map(\.quietTimeout).max() ?? .zero }

    /// Returns true once the erasure has left all disks.
    private func eraseForGood(_ scope: ErasureScope, in room: RoomName, of cluster: SimulatedCluster) -> Bool {
        var retryAt = Instant.zero
        isSupported = nil
        requests = requests.filter { if case .lastErasure = $0.value { false } else { true } }
        simulation.wait(.seconds(60), "the last erasure in \(room) is answered") {
            if isSupported == nil, simulation.now >= retryAt {
                retryAt = simulation.now + .seconds(3)
                disconnect(isAbrupt: false)
                if connect(to: cluster) != nil { erase(scope, in: room, epoch: 0, as: .lastErasure) }
            }
            return isSupported != nil
        }
        guard isSupported == true else { return false }
        let partition = cluster.swarm.partition(of: room)
        let goal: UInt64 = cluster.nodes.compactMap { progress(of: partition, at: $0)?.applied }.max() ?? 0
        var slow = ""
        return simulation.wait(purgeTimeout, "erasure \(goal) leaves the disk of \(slow)") {
            guard let node = nodes.first(where: { !hasPurged(partition, upTo: goal, at: $0) }) else { return true }
            let purged: UInt64? = progress(of: partition, at: node)?.purged
            slow = "\(node.cluster.name) node \(node.id), which reports \(purged.map { "\($0)" } ?? "no replica")"
            return false
        }
    }

    private func state(of room: RoomName, in cluster: SimulatedCluster) -> PartitionState? {
        let partition = cluster.swarm.partition(of: room)
        let brokers = cluster.nodes.filter(\.isRunning).map { $0.broker(of: GroupID(partition: partition)) }
        return brokers.compactMap { $0.partitionState(partition) }.max { $0.applied < $1.applied }
    }

    /// Does what `ErasureSweep` does.
    private func eraseCopies(in cluster: SimulatedCluster) -> Bool {
        let origins = ErasedOrigins(state(of: room, in: cluster)?.erasures.remembered ?? [])
        var offsets: [UInt64] = []
        if let state = state(of: Eraser.roomOfCopies, in: cluster), state.roomsWithCopies.contains(Eraser.roomOfCopies)
        {
            let head = state.head(of: Eraser.roomOfCopies)
            var next = head.first
            var retryAt = Instant.zero
            onCopies = { page in
                offsets += page.filter { $0.offset >= next && origins.covers($0) }.map(\.offset)
                next = max(next, page.last.map { $0.offset + 1 } ?? head.next)
                retryAt = .zero
            }
            defer { onCopies = nil }
            simulation.wait(.seconds(60), "the copies are read") {
                if next < head.next, simulation.now >= retryAt {
                    retryAt = simulation.now + .seconds(3)
                    disconnect(isAbrupt: false)
                    if connect(to: cluster) != nil { readCopies(after: Position(epoch: head.epoch, offset: next - 1)) }
                }
                return next >= head.next
            }
        }
        if !offsets.isEmpty { simulation.sometimes.note(.erasedCopies) }
        // A single offset would have to be retained, and the same ones as earlier would have nothing rewritten.
        return eraseForGood(.messages(offsets.isEmpty ? [] : offsets + [0]), in: Eraser.roomOfCopies, of: cluster)
    }

    private func readCopies(after position: Position) {
        let command = command()
        requests[command] = .copies
        request { broker, session in
            let token = RequestToken(session: session, command: command)
            broker.hub.history(token, room: Eraser.roomOfCopies, since: position, limit: 1000, reverse: false)
        }
    }

    /// Does what `KeyPurgeWatch` does. Returns true once the commands that have published have left all disks.
    private func purgeKeys(of cluster: SimulatedCluster) -> Bool {
        var goals: [Int: UInt64] = [:]
        for row in cluster.nodes.filter(\.isRunning).flatMap(\.brokers).flatMap(\.keyPurgeProgress) {
            goals[row.partition] = max(goals[row.partition] ?? 0, row.published)
        }
        func hasPurged(_ node: SimulatedNode, _ number: Int) -> Bool {
            guard node.isRunning, let goal = goals[number], goal > 0 else { return node.isRunning }
            let group = GroupID(partition: PartitionID(UInt32(number)))
            let broker = node.broker(of: group)
            guard let row = broker.keyPurgeProgress.first(where: { $0.partition == number }) else {
                return node.cluster.purge(group, below: 0, at: node)
            }
            if row.purged < goal { broker.purgeKeys(of: PartitionID(UInt32(number)), messages: goal, erasures: 0) }
            return row.purged >= goal
        }
        return simulation.wait(purgeTimeout, "the scripts leave the logs of keys") {
            !nodes.flatMap { node in goals.keys.sorted().map { hasPurged(node, $0) } }.contains(false)
        }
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
