import Broker
import Hubs
import PostgresOutbox
import Primitives
import Rooms
import Sessions

/// An application with a PostgreSQL outbox, and a model of its table. Transactions overlap, commit late or roll back.
/// Until the faults end, the database has outages, loses replies and notifications, and uses IDs again. Rows are
/// locked, and the table is migrated, backfilled, or emptied and filled again.
final class OutboxWriter: Client {
    /// A reader's connection, in one life of its node.
    private final class Source: OutboxSource {
        unowned let writer: OutboxWriter
        unowned let node: SimulatedNode
        let shard: Int
        let life: UInt32

        init(_ writer: OutboxWriter, _ node: SimulatedNode, shard: Int) {
            self.writer = writer
            self.node = node
            self.shard = shard
            life = node.life
        }

        func exchange(_ request: OutboxRequest, _ done: @escaping (Result<OutboxPage, OutboxFailure>) -> Void) {
            writer.exchange(request) { result in self.post { _ in done(result) } }
        }

        func close() { writer.sources.removeAll { $0 === self } }

        func post(_ body: @escaping (ShardEdges) -> Void) {
            let time = writer.simulation.now + writer.delay()
            writer.simulation.schedule(.edge(shard: shard, body), at: node, life: life, time: time)
        }
    }

    private struct Transaction {
        let begin: Instant
        var commit: Instant?
    }

    private static let rooms = ["outbox:a", "outbox:b", "outbox:c"]
    /// Above the numbers of all other messages.
    private static let firstNumber: UInt64 = 1 << 41

    private let settings: OutboxReader.Settings
    private var random: Xoshiro256
    private var sources: [Source] = []
    private var isOver = false

    /// The committed rows, by ID.
    private var table: [OutboxRow] = []
    private var lastID: Int64 = 0
    /// The highest `xmin` so far.
    private var lastVersion: UInt64 = 0
    private var downUntil = Instant.zero
    private var lock: (id: Int64, until: Instant)?
    private var columns = OutboxColumns(table: 1, types: 1, revision: 1)
    private var openTransactions = 0
    private var transactions: [Transaction] = []
    /// The transaction of each message, from `firstNumber` on.
    private var origins: [Int] = []
    /// The committed messages of each room, and the number of committed rows that can never be published.
    private var expected: [String: Set<UInt64>] = [:]
    private var badRows = 0
    /// How often a row has been in the table when the sequence got a new file. Each time, it may be reported.
    private var ambiguousRows = 0
    /// How often a row has been rewritten.
    private var migratedRows = 0

    override var isIdle: Bool { openTransactions == 0 }
    override var state: String { table.first.map { "the outbox has \(table.count) rows, from \($0.key.id) on" } ?? "" }

    override init(_ simulation: Simulation) {
        var random = Xoshiro256(seed: SplitMix64.mix(simulation.scenario.seed &+ 7))
        var settings = OutboxReader.Settings(
            name: "shop",
            failedRoom: RoomName("outbox:failed"),
            migratedRoom: RoomName("outbox:migrated")
        )
        settings.batchSize = random.pick([2, 7, 1000])
        settings.waitsForStandby = random.chance(1, in: 2)
        self.settings = settings
        self.random = random
        columns.sequenceFile = 1
        super.init(simulation)
    }

    override func begin() {
        for node in simulation.clusters.flatMap(\.nodes) { install(on: node) }
        step()
    }

    /// Does what `NodeOutbox` does.
    func install(on node: SimulatedNode) {
        guard !isOver, !node.edges.isEmpty else { return }
        let map = node.brokers[0].settings.hub.map
        let shard = map.shard(of: map.partition(of: settings.failedRoom))
        guard node.edges[shard].outbox == nil else { return }
        let reader = OutboxReader(
            settings,
            hub: node.brokers[shard].hub,
            api: OutboxCalls(node.edges[shard].browsers, name: settings.name),
            seed: random.next(),
            connect: { [unowned self, unowned node] () -> any OutboxSource in
                let source = Source(self, node, shard: shard)
                self.sources.append(source)
                return source
            },
            report: { [unowned node] event in node.cluster.log { "node \(node.id), outbox: \(event)" } }
        )
        node.edges[shard].outbox = reader
    }

    // MARK: The application

    private func step() {
        guard !isStopped else { return }
        if random.chance(1, in: 40) { downUntil = simulation.now + random.milliseconds(50...800) }
        // Readers name the rows that they skip by their IDs alone, and a stale one may skip rows that are gone.
        if table.isEmpty, openTransactions == 0, !settings.waitsForStandby, sources.count <= 1, random.chance(1, in: 3)
        {
            lastID = 0
        }
        if let first = table.first, random.chance(1, in: 20) {
            lock = (first.key.id, simulation.now + random.milliseconds(100...2500))
        }
        // A migration waits for the writers' transactions.
        if openTransactions == 0, random.chance(1, in: 10) { migrate() }
        if openTransactions == 0, random.chance(1, in: 20) { rewrite(truncating: random.chance(1, in: 2)) }
        write()
        after(random.around(.milliseconds(60))) { [unowned self] in step() }
    }

    /// Changes the type of `created_at`, which moves it to another time zone, and changes every digest. Some
    /// migrations also give the sequence a new file, as a restart of the IDs does.
    private func migrate() {
        (columns.types, columns.revision) = (columns.types + 1, columns.revision + 1)
        columns.createdAtVersion += 1
        columns.isSequenceFromTruncate = false
        if random.chance(1, in: 4) { replaceSequenceFile() }
        let shift: Int64 = columns.types.isMultiple(of: 2) ? 3_600_000_000 : -3_600_000_000
        for row in table.indices {
            table[row].key.digest = Array(SimulatedLoop.digest(table[row].key.digest).prefix(16))
            table[row].creation?.microseconds += shift
        }
        rewrite(truncating: false)
    }

    /// Gives every row a new version, as a backfill does. With `truncating`, the rows are copied out, and back in after
    /// `TRUNCATE … RESTART IDENTITY`.
    private func rewrite(truncating: Bool) {
        if truncating {
            replaceSequenceFile()
            columns.isSequenceFromTruncate = true
        }
        migratedRows += table.count
        lastVersion += 1
        for row in table.indices {
            table[row].key.version = lastVersion
            table[row].creation?.version = lastVersion
            table[row].creation?.columns = columns
        }
    }

    private func replaceSequenceFile() {
        columns.sequenceFile += 1
        ambiguousRows += table.count
    }

    private func write() {
        let transaction = transactions.count
        transactions.append(Transaction(begin: simulation.now))
        openTransactions += 1
        lastVersion += 1
        var rows: [(row: OutboxRow, message: UInt64, rooms: [String])] = []
        for _ in 0...random.below(3) {
            let message = OutboxWriter.firstNumber + UInt64(origins.count)
            origins.append(transaction)
            var rooms = [random.pick(OutboxWriter.rooms)]
            var (method, payload) = ("publish", #"{"channel":"\#(rooms[0])","data":{"n":\#(message)}}"#)
            switch random.below(16) {
            case 0:
                method = "unheard_of"
                rooms = []
            case 1:
                payload = "{"
                rooms = []
            case 2, 3:
                method = "broadcast"
                rooms = OutboxWriter.rooms
                payload = #"{"channels":\#(rooms),"data":{"n":\#(message)}}"#
            default: break
            }
            lastID += 1
            let key = OutboxRowKey(id: lastID, digest: Array(SimulatedLoop.digest(Array("\(message)".utf8)).prefix(16)))
            let bytes = Array(payload.utf8)
            var row = OutboxRow(key: key, method: method, payload: bytes, isTruncated: false, ageMilliseconds: 0)
            row.creation = OutboxCreation(microseconds: Int64(origins.count) * 10 + 1, columns: columns)
            row.creation?.version = lastVersion
            row.key.version = lastVersion
            rows.append((row, message, rooms))
        }
        simulation.after(random.around(.milliseconds(40))) { [unowned self, rows] in
            openTransactions -= 1
            guard !random.chance(1, in: 10) else { return }
            transactions[transaction].commit = simulation.now
            for (row, message, rooms) in rows {
                table.append(row)
                if rooms.isEmpty { badRows += 1 }
                for room in rooms { expected[room, default: []].insert(message) }
            }
            table.sort { $0.key.id < $1.key.id }
            for source in sources where random.chance(7, in: 8) { source.post { $0.outbox?.notify() } }
        }
    }

    // MARK: The database

    private func delay() -> Interval {
        !isStopped && random.chance(1, in: 30) ? random.milliseconds(50...1000) : random.microseconds(100...3000)
    }

    /// Takes effect even if the reader has gone meanwhile.
    private func exchange(_ request: OutboxRequest, _ reply: @escaping (Result<OutboxPage, OutboxFailure>) -> Void) {
        simulation.after(delay()) { [unowned self] in
            guard simulation.now >= downUntil else { return reply(.failure(OutboxFailure(reason: "an outage"))) }
            let locked: Int64? = lock.flatMap { simulation.now < $0.until ? $0.id : nil }
            table.removeAll { request.deleting.contains($0.key) && $0.key.id != locked }
            if !isStopped, random.chance(1, in: 12) { return reply(.failure(OutboxFailure(reason: "a lost reply"))) }
            let undeleted = Set(table.filter { request.deleting.contains($0.key) }.map(\.key.id))
            let rows = table.filter { !request.skipping.contains($0.key.id) && !undeleted.contains($0.key.id) }
            var page = OutboxPage(rows: Array(rows.prefix(request.limit)), lowestID: table.first?.key.id)
            page.undeleted = undeleted
            page.remainingIDs = Set(request.deleting.map(\.id)).intersection(table.map(\.key.id))
            page.columns = columns
            reply(.success(page))
        }
    }

    // MARK: The end

    override func check(in cluster: SimulatedCluster) {
        defer { stopReaders() }
        guard !simulation.mayHaveLostWrites else { return }
        // An abandoned node may keep the feature level down, or read the table without reaching every partition.
        let mustDrain = !simulation.clusters.flatMap(\.nodes).contains(where: \.isAbandoned)
        if mustDrain {
            guard simulation.wait(.seconds(120), "the outbox is empty", { table.isEmpty }) else { return }
            // The last receipts of a stale reader stay until the next claim.
            simulation.run(for: .seconds(3))
            if hasReceipts(cluster) { for edges in cluster.nodes.flatMap(\.edges) { edges.outbox?.stop() } }
            guard simulation.wait(.seconds(120), "its receipts are gone", { !hasReceipts(cluster) }) else { return }
        }
        simulation.examineLogs()
        for room in OutboxWriter.rooms { checkMessages(of: room, isComplete: mustDrain) }
        let reports = simulation.messages.messages(of: settings.failedRoom).count
        if reports > badRows + ambiguousRows || mustDrain && reports < badRows {
            simulation.fail("the outbox has reported \(reports) failed rows of \(badRows)")
        }
        let records = simulation.messages.messages(of: settings.migratedRoom).count
        if records > migratedRows {
            simulation.fail("the outbox has recorded \(records) migrated rows of \(migratedRows)")
        }
        if mustDrain, !expected.isEmpty { simulation.sometimes.note(.outboxExact) }
    }

    private func hasReceipts(_ cluster: SimulatedCluster) -> Bool {
        for partition in cluster.swarm.partitionIDs {
            for node in cluster.replicas(of: partition) where node.state(of: partition)?.outboxReceiptCount ?? 0 > 0 {
                return true
            }
        }
        return false
    }

    private func checkMessages(of room: String, isComplete: Bool) {
        var missing = expected[room] ?? []
        var latestBegin = Instant.zero
        var lastOfTransaction: [Int: UInt64] = [:]
        for message in simulation.messages.messages(of: RoomName(room)) {
            guard missing.remove(message) != nil else {
                return simulation.fail("\(room) has message \(message) twice, or of no committed row")
            }
            let origin = origins[Int(message - OutboxWriter.firstNumber)]
            let before = lastOfTransaction.updateValue(message, forKey: origin) ?? 0
            guard before < message, (transactions[origin].commit ?? .zero) >= latestBegin else {
                return simulation.fail("message \(message) of the outbox was overtaken in \(room)")
            }
            latestBegin = max(latestBegin, transactions[origin].begin)
        }
        if isComplete, let first = missing.min() { simulation.fail("\(room) lacks message \(first) of the outbox") }
    }

    private func stopReaders() {
        isOver = true
        for node in simulation.clusters.flatMap(\.nodes) {
            for shard in node.edges.indices {
                node.edges[shard].outbox?.stop()
                node.edges[shard].outbox = nil
            }
        }
    }
}
