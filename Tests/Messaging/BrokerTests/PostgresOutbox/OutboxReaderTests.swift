import Broker
import Hubs
import Primitives
import Rooms
import TestKit
import Testing

@testable import PostgresOutbox

/// A table and a server API around the reader of a single node. A row's method is the room to which it publishes.
private final class OutboxScene: OutboxAPI, OutboxSource {
    let cluster: MiniCluster
    var table: [OutboxRow] = []
    var isDown = false
    var failsReads = false
    var busyRoom = ""
    /// Every publish is answered with a lasting refusal.
    var isFull = false
    var isStandbyAway = false
    /// The IDs of the rows that cannot be deleted.
    var locked: Set<Int64> = []
    var hasOtherReader = false
    private(set) var reads = 0
    /// How often a row with the method "kick" has been carried out. It is for no room.
    private(set) var kicks = 0
    /// By the last read.
    private(set) var skipped = 0
    private(set) var mostDeleted = 0
    private(set) var now = Instant.zero
    private var receive: ((UInt64, OutboxAnswer) -> Void)?
    private var exchanges: [() -> Void] = []

    init(_ methods: [String]) throws {
        cluster = try MiniCluster(nodes: 1)
        for (index, method) in methods.enumerated() {
            let key = OutboxRowKey(id: Int64(index + 1), digest: [UInt8](repeating: 0, count: 16))
            let payload = Array("\(key.id)".utf8)
            table.append(OutboxRow(key: key, method: method, payload: payload, isTruncated: false, ageMilliseconds: 0))
        }
        cluster.run(milliseconds: 2000)
    }

    private var hub: Hub { cluster.broker(1).hub }

    func makeReader(seed: UInt64, batchSize: Int = 1000, waitsForStandby: Bool = false) -> OutboxReader {
        var settings = OutboxReader.Settings(
            name: "shop",
            failedRoom: RoomName("failed"),
            migratedRoom: RoomName("migrated")
        )
        settings.batchSize = batchSize
        settings.waitsForStandby = waitsForStandby
        return OutboxReader(settings, hub: hub, api: self, seed: seed, connect: { self }, report: { _ in })
    }

    func run(_ reader: OutboxReader, milliseconds: Int) {
        for _ in 0..<milliseconds / 10 {
            now = now + .milliseconds(10)
            reader.tick(isOwner: true)
            exchanges.popLast()?()
            cluster.run(milliseconds: 10)
            for (directive, _) in cluster.takeEdge(1) {
                guard case .published(let token, let result) = directive else { continue }
                switch result {
                case .success(.copied(let applied, _)) where isStandbyAway:
                    receive?(token.command, .success(.copied(applied: applied, byStandby: 0)))
                case .success(.appended) where isFull, .success(.duplicate) where isFull:
                    receive?(token.command, .failure(OutboxRefusal("full", isTemporary: false)))
                case .success(.migratedRow(let position)):
                    let refusal = OutboxRefusal("", isTemporary: false, cause: .refused(.migratedRow(position)))
                    receive?(token.command, .failure(refusal))
                case .success(let outcome): receive?(token.command, .success(outcome))
                case .failure(let error):
                    receive?(token.command, .failure(OutboxRefusal("\(error)", isTemporary: true, cause: error)))
                }
            }
        }
    }

    func messages(in name: String) throws -> [String] {
        let room = RoomName(name)
        let broker = cluster.broker(1)
        let state = try #require(broker.partitionState(broker.partition(of: room)))
        guard case .publications(let all) = state.read(room, from: 1, limit: 9, maxBytes: .max) else { return ["?"] }
        return try all.map { String(decoding: try MessageBody(decoding: $0.body).payload, as: UTF8.self) }
    }

    /// Gives the first row a new version, as an UPDATE or a second INSERT does.
    func rewriteFirstRow() {
        table[0].creation?.version += 1
        table[0].key.version += 1
    }

    func open(_ receive: @escaping (_ command: UInt64, OutboxAnswer) -> Void) -> SessionID? {
        self.receive = receive
        return hub.openSession()
    }

    func close() { exchanges = [] }

    func steps(of row: OutboxRow) -> Result<[OutboxStep], OutboxRefusal> {
        guard row.method != "bad" else { return .failure(OutboxRefusal("unknown", isTemporary: false)) }
        guard !row.isTruncated else { return .failure(OutboxRefusal("too large", isTemporary: false)) }
        let step = OutboxStep(room: row.method == "kick" ? nil : RoomName(row.method)) { [self] token in
            guard row.method != busyRoom else { return OutboxRefusal("busy", isTemporary: true) }
            if row.method == "kick" { kicks += 1 }
            hub.publish(token, room: RoomName(row.method), body: MessageBody(payload: row.payload[...]).encoded()[...])
            return nil
        }
        return .success([step])
    }

    func exchange(_ request: OutboxRequest, _ done: @escaping (Result<OutboxPage, OutboxFailure>) -> Void) {
        reads += 1
        skipped = request.skipping.count
        mostDeleted = max(mostDeleted, request.deleting.count)
        exchanges.append { [self] in
            if failsReads { return done(.failure(OutboxFailure(reason: "away"))) }
            if isDown, !request.deleting.isEmpty { return done(.failure(OutboxFailure(reason: "down"))) }
            func isNamed(_ row: OutboxRow) -> Bool { request.deleting.contains(row.key) }
            table.removeAll { isNamed($0) && !locked.contains($0.key.id) }
            let undeleted = Set(table.filter(isNamed).map(\.key.id))
            let waiting = table.filter { !request.abandoned.contains($0.key.id) }
            let rows = waiting.filter { !request.skipping.contains($0.key.id) && !undeleted.contains($0.key.id) }
            var page = OutboxPage(rows: Array(rows.prefix(request.limit)), lowestID: waiting.first?.key.id)
            for row in table where request.abandoned.contains(row.key.id) {
                page.abandonedVersions[row.key.id] = row.key.version
            }
            page.undeleted = undeleted
            page.remainingIDs = Set(request.deleting.map(\.id)).intersection(table.map(\.key.id))
            page.hasOtherReader = hasOtherReader
            page.columns = table.first?.creation?.columns
            done(.success(page))
        }
    }
}

@Suite(.ownThread(nice: 5)) struct OutboxReaderTests {
    @Test("rows that a reader could not delete are not published or reported again by the next one")
    func takeOver() throws {
        let scene = try OutboxScene(["a", "bad", "a"])
        let first = scene.makeReader(seed: 1)
        let second = scene.makeReader(seed: 2)
        scene.isDown = true
        scene.run(first, milliseconds: 500)
        #expect(scene.table.count == 3)
        #expect(first.figures.errors > 0)
        #expect(first.figures.lag > .zero)
        first.stop()
        scene.isDown = false
        scene.run(second, milliseconds: 500)
        #expect(scene.table.isEmpty)
        #expect(second.figures.lag == .zero)
        #expect(try scene.messages(in: "a") == ["1", "3"])
        let report = #"{"id":2,"method":"bad","reason":"unknown","payload":"2","truncated":false}"#
        #expect(try scene.messages(in: "failed") == [report])
    }

    @Test("a room that refuses for a while holds up only its own rows, and the reader does not spin")
    func busyRoom() throws {
        let scene = try OutboxScene(["a", "b", "a", "b"])
        let reader = scene.makeReader(seed: 1)
        scene.busyRoom = "a"
        scene.run(reader, milliseconds: 2000)
        #expect(scene.table.map(\.key.id) == [1, 3])
        #expect(scene.reads < 20)
        scene.busyRoom = ""
        scene.run(reader, milliseconds: 1500)
        #expect(try scene.messages(in: "a") == ["1", "3"])
        #expect(scene.table.isEmpty)
        #expect(reader.figures.rows == 4)
    }

    @Test("rows behind whole pages of a refusing room are published, but none of that room, and the lag shows it")
    func lookAhead() throws {
        let scene = try OutboxScene(["a", "a", "a", "a", "b", "a", "b"])
        let reader = scene.makeReader(seed: 1, batchSize: 2)
        scene.busyRoom = "a"
        // The room recovers in the middle of the look-ahead.
        for _ in 0..<500 where reader.figures.rows == 0 {
            if scene.skipped >= 4 { scene.busyRoom = "" }
            scene.run(reader, milliseconds: 10)
        }
        #expect(try scene.messages(in: "b") == ["5"])
        #expect(reader.figures.lag >= .seconds(1))
        scene.run(reader, milliseconds: 2000)
        #expect(try scene.messages(in: "a") == ["1", "2", "3", "4", "6"])
        #expect(scene.table.isEmpty)
        #expect(scene.skipped == 0)
    }

    @Test func `a locked row holds up no other, and is deleted once it is free`() throws {
        let scene = try OutboxScene(["a", "a", "a"])
        let reader = scene.makeReader(seed: 1, batchSize: 1)
        scene.locked = [1]
        scene.run(reader, milliseconds: 3000)
        #expect(scene.table.map(\.key.id) == [1])
        #expect(scene.reads < 60)
        scene.locked = []
        scene.run(reader, milliseconds: 2000)
        #expect(scene.table.isEmpty)
        #expect(reader.figures.rows == 3)
        #expect(try scene.messages(in: "a") == ["1", "2", "3"])
    }

    @Test func `another reader is reported if it keeps showing, and forgotten once it has stopped`() throws {
        let scene = try OutboxScene([])
        let reader = scene.makeReader(seed: 1)
        let reports: [Bool] = [(true, 6000), (true, 4000), (false, 80_000), (false, 12_000)].map { isThere, time in
            scene.hasOtherReader = isThere
            scene.run(reader, milliseconds: time)
            return reader.figures.hasOtherReader
        }
        #expect(reports == [false, true, true, false])
    }

    @Test func `without notifications, a reader asks quickly while rows come, and as rarely as ever once they stop`() {
        var pace = PollPace(pollInterval: .milliseconds(300))
        let start = Instant.zero + .seconds(100)
        pace.noteRows(at: start)
        let pauses: [UInt64] = [0, 100, 5000].map { pace.pause(at: start + .milliseconds($0)).milliseconds }
        #expect(pauses == [5, 25, 300])
        pace.noteNotification(at: start)
        #expect(pace.pause(at: start) == .milliseconds(300))
    }

    @Test("a refusal that has a receipt is final, even if a client could try again")
    func recordedRefusal() {
        #expect(!OutboxRefusal("", isTemporary: true, cause: .refused(.changeRefused(.tooManyErasures))).isTemporary)
        #expect(OutboxRefusal("", isTemporary: true, cause: .refused(.deferred(.full))).isTemporary)
    }

    @Test("rows that waited for the standby are deleted a page at a time")
    func release() throws {
        let scene = try OutboxScene(["a", "a", "a", "a", "a", "a", "a"])
        let reader = scene.makeReader(seed: 1, batchSize: 1, waitsForStandby: true)
        scene.isStandbyAway = true
        scene.run(reader, milliseconds: 1000)
        #expect(scene.table.count == 7)
        #expect(reader.figures.rows == 7)
        scene.isStandbyAway = false
        scene.run(reader, milliseconds: 3000)
        #expect(scene.table.isEmpty)
        #expect(scene.mostDeleted == 1)
    }

    @Test("a failed row stays in the table until the room of failed rows takes it")
    func refusedReport() throws {
        let scene = try OutboxScene(["bad"])
        let reader = scene.makeReader(seed: 1)
        scene.isFull = true
        scene.run(reader, milliseconds: 500)
        #expect(scene.table.count == 1)
        #expect(reader.figures.errors > 0)
        #expect(reader.figures.failedRows == 0)
        scene.isFull = false
        scene.run(reader, milliseconds: 1500)
        #expect(scene.table.isEmpty)
        #expect(reader.figures.failedRows == 1)
    }

    @Test("a reader polls every 300 ms, and its pauses after errors double up to a second, or 50 ms if it is notified")
    func pauses() throws {
        let scene = try OutboxScene([])
        let reader = scene.makeReader(seed: 1)
        for _ in 1...2 {
            scene.failsReads = false
            scene.run(reader, milliseconds: 1500)
            var before = scene.reads
            var times = [Int]()
            scene.run(reader, milliseconds: 3000)
            expectSame(scene.reads - before, 10)
            scene.failsReads = true
            for time in stride(from: 10, through: 2400, by: 10) {
                if time == 10 || time == 2290 { reader.notify() }
                before = Int(reader.figures.errors)
                scene.run(reader, milliseconds: 10)
                if Int(reader.figures.errors) == before + 1 { times.append(time) }
            }
            expectSame(times, [10, 20, 40, 80, 160, 320, 640, 1280, 2280, 2330])
        }
        for isOwner in [true, false] {
            reader.tick(isOwner: isOwner)
            expectSame(reader.figures.isReading, isOwner)
        }
    }

    @Test("a report has its whole row or says that it has not, and the lag is the age of the oldest row")
    func reports() throws {
        let scene = try OutboxScene(["a", "a", "bad", "bad", "bad"])
        let reader = scene.makeReader(seed: 1)
        scene.busyRoom = "a"
        scene.table[1].ageMilliseconds = 5000
        for row in 2...3 { scene.table[row].payload = [UInt8](repeating: 120, count: 35_000 * row) }
        scene.table[4].isTruncated = true
        scene.run(reader, milliseconds: 510)
        expectSame([reader.figures.rows, reader.figures.failedRows, reader.figures.lag.milliseconds], [0, 3, 5500])
        expectSame(scene.cluster.texts(in: "failed").map { $0.hasSuffix("true}") }, [false, false, true])
        expectSame(scene.cluster.texts(in: "failed").map { $0.utf8.count { $0 == 120 } }, [70_000, 105_000, 0])
    }

    @Test(arguments: ["too large", "untranslatable", "not UTF-8"])
    func `a failed row that cannot be reported whole stays in the table, and holds nothing up`(flaw: String) throws {
        let scene = try OutboxScene(["bad", "a"])
        switch flaw {
        case "too large": scene.table[0].isTruncated = true
        case "untranslatable": scene.table[0].key.isReadable = false
        default: scene.table[0].payload = [0xff]
        }
        scene.run(scene.makeReader(seed: 1), milliseconds: 3000)
        #expect(scene.table.map(\.key.id) == [1])
        #expect(scene.cluster.texts(in: "a") == ["2"])
        #expect(scene.cluster.texts(in: "failed").map { $0.hasSuffix("true}") } == [true])
        let broker = scene.cluster.broker(1)
        #expect(broker.partitionState(broker.partition(of: RoomName("a")))?.outboxReceiptCount == 0)
    }

    @Test func `a row that replaces an abandoned one is published in its order`() throws {
        let scene = try OutboxScene(["a", "a"])
        let later = scene.table.removeLast()
        scene.table[0].isTruncated = true
        let reader = scene.makeReader(seed: 1)
        scene.run(reader, milliseconds: 1000)
        scene.table[0].isTruncated = false
        scene.rewriteFirstRow()
        scene.table.append(later)
        scene.run(reader, milliseconds: 1000)
        #expect(scene.table.isEmpty)
        #expect(scene.cluster.texts(in: "a") == ["1", "2"])
    }

    @Test("after a timeout, a partition gets one step, and twice as many after each batch that it answers")
    func slowStart() {
        let scene = HubScene()
        let lanes = OutboxPartitions(name: "shop", hub: scene.hub, session: scene.session, seed: 1)
        lanes.claim(at: .zero)
        lanes.receive(.success(nil), to: 1)
        let timeout = OutboxAnswer.failure(OutboxRefusal("timeout", isTemporary: true, cause: .timeout))
        for (batch, expected) in [6, 1, 1, 2, 4, 6].enumerated() {
            var sent: [UInt64] = []
            let step = OutboxStep(room: scene.room) { token in
                scene.hub.publish(token, room: scene.room, body: MessageBody(payload: [49]).encoded()[...])
                sent.append(token.command)
                return nil
            }
            lanes.beginBatch()
            for number in 1...6 { lanes.perform(step, as: OutboxReceipt(id: 1, digest: [], step: number)) { _ in } }
            #expect(sent.count == expected)
            for command in sent { lanes.receive(batch < 2 ? timeout : .success(nil), to: command) }
        }
    }

    @Test func `after a full disk, the next batch sends only removals`() {
        let scene = HubScene()
        let lanes = OutboxPartitions(name: "shop", hub: scene.hub, session: scene.session, seed: 1)
        lanes.claim(at: .zero)
        lanes.receive(.success(nil), to: 1)
        let full = OutboxAnswer.failure(OutboxRefusal("full", isTemporary: true, cause: .diskFull))
        for expected in [[false, true], [true], [false, true]] {
            var sent: [(command: UInt64, onlyRemoves: Bool)] = []
            lanes.beginBatch()
            for (number, onlyRemoves) in [false, true].enumerated() {
                let step = OutboxStep(room: scene.room, onlyRemoves: onlyRemoves) { token in
                    scene.hub.publish(token, room: scene.room, body: MessageBody(payload: [49]).encoded()[...])
                    sent.append((token.command, onlyRemoves))
                    return nil
                }
                lanes.perform(step, as: OutboxReceipt(id: 1, digest: [], step: number)) { _ in }
            }
            #expect(sent.map(\.onlyRemoves) == expected)
            for (command, onlyRemoves) in sent { lanes.receive(onlyRemoves ? .success(nil) : full, to: command) }
        }
    }

    @Test func `an erasure that has to wait is repeated`() {
        let scene = HubScene()
        let lanes = OutboxPartitions(name: "shop", hub: scene.hub, session: scene.session, seed: 1)
        lanes.claim(at: .zero)
        lanes.receive(.success(nil), to: 1)
        lanes.beginBatch()
        let step = OutboxStep(room: scene.room) { token in
            scene.hub.publish(token, room: scene.room, body: MessageBody(payload: [49]).encoded()[...])
            return nil
        }
        var isTemporary: Bool?
        let creation = OutboxCreation(microseconds: 1, columns: OutboxColumns(table: 1, types: 1, revision: 1))
        lanes.perform(step, as: OutboxReceipt(id: 1, digest: [], step: 1), creation) {
            if case .failure(let refusal) = $0 { isTemporary = refusal.isTemporary }
        }
        let refusal = OutboxRefusal("", isTemporary: true, cause: .refused(.changeRefused(.tooManyErasures)))
        lanes.receive(.failure(refusal), to: 2)
        #expect(isTemporary == true)
    }

    @Test func `a row that waits with a receipt of 0.5.0 is not repeated after a migration`() throws {
        let scene = try OutboxScene(["a"])
        scene.isStandbyAway = true
        func read(seed: UInt64) {
            let reader = scene.makeReader(seed: seed, waitsForStandby: true)
            scene.run(reader, milliseconds: 4000)
            reader.stop()
        }
        // That version sent no creation.
        scene.table[0].creation = nil
        read(seed: 1)
        scene.table[0].creation = OutboxCreation(microseconds: 1, columns: .init(table: 1, types: 1, revision: 1))
        read(seed: 4)
        scene.table[0].key.digest[0] = 9
        scene.table[0].creation?.columns.types = 2
        let second = scene.makeReader(seed: 2, waitsForStandby: true)
        scene.run(second, milliseconds: 1000)
        second.stop()
        scene.run(scene.makeReader(seed: 3), milliseconds: 1000)
        #expect(try scene.messages(in: "a") == ["1"])
        #expect(scene.table.isEmpty)
    }

    @Test(arguments: ["a", "busy"])
    func `a row that a migration takes beyond the size limit is either published or reported`(room: String) throws {
        let scene = try OutboxScene([room])
        scene.table[0].creation = OutboxCreation(microseconds: 1, columns: .init(table: 1, types: 1, revision: 1))
        scene.busyRoom = "busy"
        scene.locked = [1]
        let reader = scene.makeReader(seed: 1)
        for isCut in [false, true] {
            scene.table[0].isTruncated = isCut
            scene.table[0].key.digest[0] += 1
            scene.table[0].creation?.fingerprint = isCut ? nil : 7
            scene.table[0].creation?.columns.types += 1
            scene.run(reader, milliseconds: 2000)
            scene.locked = []
        }
        #expect(scene.table.isEmpty == (room == "a"))
        let published: UInt64 = room == "a" ? 1 : 0
        expectSame([reader.figures.rows, reader.figures.failedRows], [published, 1 - published])
        #expect(scene.cluster.texts(in: "a").count + scene.cluster.texts(in: "failed").count == 1)
    }

    /// Each case is how far the migration moves the row's time, and whether another reader takes over.
    @Test(arguments: [0, 3_600_000_000] as [Int64], [false, true])
    func `a skipped row is recorded whenever it is read with a moved time, and does not count as failed`(
        shift: Int64,
        changesReader: Bool
    ) throws {
        let scene = try OutboxScene(["a"])
        scene.table[0].creation = OutboxCreation(microseconds: 1, columns: .init(table: 1, types: 1, revision: 1))
        scene.table[0].creation?.columns.sequenceFile = 1
        scene.locked = [1]
        var reader = scene.makeReader(seed: 1)
        scene.run(reader, milliseconds: 1000)
        for seed in 2...3 as ClosedRange<UInt64> {
            scene.table[0].key.digest[0] += 1
            scene.table[0].creation?.microseconds += shift
            scene.table[0].creation?.columns.types += 1
            scene.table[0].creation?.columns.createdAtVersion += 1
            scene.locked = []
            scene.isDown = seed == 2
            if changesReader {
                reader.stop()
                reader = scene.makeReader(seed: seed)
            }
            scene.run(reader, milliseconds: 3000)
        }
        #expect(scene.table.isEmpty)
        #expect(try scene.messages(in: "a") == ["1"])
        #expect(try scene.messages(in: "migrated").count == (shift == 0 ? 0 : changesReader ? 2 : 1))
        #expect(scene.cluster.texts(in: "failed").isEmpty)
        #expect(reader.figures.failedRows == 0)
    }

    @Test func `a row that follows an empty table is new, although it could be an earlier one migrated`() throws {
        let scene = try OutboxScene(["a"])
        var row = scene.table[0]
        row.creation = OutboxCreation(microseconds: 1, columns: .init(table: 1, types: 1, revision: 1))
        scene.table = []
        let reader = scene.makeReader(seed: 1)
        scene.run(reader, milliseconds: 1000)
        for _ in 0..<2 {
            scene.table = [row]
            reader.notify()
            for _ in 0..<100 where !scene.table.isEmpty { scene.run(reader, milliseconds: 10) }
            row.key.digest[0] = 9
            row.creation?.columns.types = 2
            row.creation?.version = 1
        }
        #expect(try scene.messages(in: "a") == ["1", "1"])
    }

    @Test(arguments: [("a", false), ("a", true), ("kick", false), ("bad", false), ("bad", true)])
    func `a row is recorded each time it is rewritten, and not carried out again`(
        method: String,
        changesReader: Bool
    ) throws {
        let scene = try OutboxScene([method])
        var row = scene.table.removeFirst()
        row.creation = OutboxCreation(microseconds: 1, columns: .init(table: 1, types: 1, revision: 1))
        var reader = scene.makeReader(seed: 1)
        scene.run(reader, milliseconds: 1000)
        scene.table = [row]
        scene.locked = [1]
        for (index, isRewritten) in [false, true, false, true].enumerated() {
            if isRewritten { scene.rewriteFirstRow() }
            if changesReader {
                reader.stop()
                reader = scene.makeReader(seed: UInt64(index) + 2)
            }
            scene.run(reader, milliseconds: 3000)
        }
        scene.locked = []
        scene.run(reader, milliseconds: 2000)
        #expect(scene.table.isEmpty)
        #expect(scene.kicks + scene.cluster.texts(in: "a").count + scene.cluster.texts(in: "failed").count == 1)
        #expect(try scene.messages(in: "migrated").count == 2)
    }

    @Test func `a row is never deleted in a version that the reader has not read`() throws {
        let scene = try OutboxScene(["a"])
        scene.table[0].creation = OutboxCreation(microseconds: 1, columns: .init(table: 1, types: 1, revision: 1))
        let reader = scene.makeReader(seed: 1)
        for _ in 0..<300 {
            scene.rewriteFirstRow()
            scene.run(reader, milliseconds: 10)
            try #require(scene.table.count == 1)
        }
        scene.run(reader, milliseconds: 1000)
        #expect(scene.table.isEmpty)
        #expect(reader.figures.failedRows == 0)
        // The many records have pushed the message out of memory, so count it by its offset.
        let broker = scene.cluster.broker(1)
        #expect(broker.partitionState(broker.partition(of: RoomName("a")))?.head(of: RoomName("a")).next == 2)
    }

    @Test("each new reader starts with a small page, and deletes its rows before it reads a larger one")
    func firstPages() throws {
        let scene = try OutboxScene(Array(repeating: "a", count: 400))
        for seed in 1...2 as ClosedRange<UInt64> {
            let reader = scene.makeReader(seed: seed, batchSize: 40)
            var deleted: [Int] = []
            for _ in 0..<100 where deleted.count < 4 {
                let before = scene.table.count
                scene.run(reader, milliseconds: 10)
                if scene.table.count < before { deleted.append(before - scene.table.count) }
            }
            expectSame(deleted, [16, 32, 40, 40])
            reader.stop()
        }
    }

    @Test("a page doubles only if it was full and quick, and halves if it was slow")
    func pageSize() {
        var size = OutboxPageSize(maximum: 1000)
        let pages: [(Int, UInt64, Int)] = [(15, 1, 16), (16, 250, 32), (32, 251, 36), (36, 1, 72), (72, 2001, 36)]
        for (count, time, next) in pages {
            size.notePage(of: count, took: .milliseconds(time))
            expectSame(size.rows, next)
        }
    }

    @Test("a refused claim is repeated after 250 ms, and a refused request to forget receipts after a second")
    func claims() {
        let scene = HubScene()
        let lanes = OutboxPartitions(name: "shop", hub: scene.hub, session: scene.session, seed: 1)
        let busy = OutboxAnswer.failure(OutboxRefusal("busy", isTemporary: true))
        let steps: [(UInt64, Int)] = [(0, 1), (249, 1), (250, 2), (1000, 3), (1999, 3), (2000, 4), (3000, 4)]
        for (time, sent) in steps {
            lanes.claim(at: .zero + .milliseconds(time))
            lanes.beginBatch()
            lanes.noteFloor(nil, at: .zero + .milliseconds(time))
            expectSame(scene.hub.requests.count, sent)
            lanes.receive(sent.isMultiple(of: 2) ? .success(nil) : busy, to: UInt64(sent))
        }
    }
}
