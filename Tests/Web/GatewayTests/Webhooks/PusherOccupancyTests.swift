import ClientProtocol
import Hubs
import JSON
import Primitives
import Rooms
import Testing

@testable import Sessions

/// A node that owns the lifecycle room, and the receiver of an app's channel events.
private final class OccupancyScene: EdgeLoop, EventReceiver {
    static let room = RoomName("lifecycle")

    var now = Instant.zero + .seconds(1)
    var wall: Timestamp { 1_700_000_000_000 }
    let broker = FakeBroker()
    var isReceiverDown = false
    /// The forwarder is an ordinary webhook's, and `heard` has its events as JSON.
    var isOrdinary = false
    /// The node's own writes do not reach the table.
    var hidesWrites = false
    /// The node has lost the room, but its ticks do not say so yet.
    var isDeposed = false
    private(set) var heard: [String] = []
    private(set) var warnings: [String] = []
    private var answer: (() -> Void)?
    private lazy var edge = ClientEdge(configuration: GatewayConfiguration(), loop: self, broker: broker)
    private lazy var occupancy = PusherOccupancy(app("p:"), room: Self.room, edge) { [unowned self] in
        isDeposed ? nil : table
    }
    private lazy var forwarder: RoomForwarder = {
        var settings = RoomForwarder.Settings(name: "app", room: Self.room, attempts: 1)
        if !isOrdinary { occupancy.configure(&settings) }
        return RoomForwarder(settings, edge, self, progress: { _ in nil }) { [unowned self] in warnings.append($0) }
    }()

    func needsSettling() {}
    func needsFlush() {}
    func randomNumber() -> UInt64 { 7 }
    func sha1(_ bytes: [UInt8]) -> [UInt8] { [] }

    private func app(_ prefix: String) -> PusherApp.Settings {
        var app = PusherApp.Settings(id: "1", key: "k", roomPrefix: prefix)
        app.webhookEvents = [.channelOccupied, .channelVacated, .memberRemoved]
        return app
    }

    private func log(of room: RoomName) -> [Publication] { broker.rooms[broker.index(of: room)].log }

    private var table: LifecycleTable {
        var rows = KeyedTable()
        let log = log(of: Self.room)
        if !hidesWrites { for publication in log { rows.apply(publication) } }
        return LifecycleTable(rows, lastOffset: UInt64(log.count)) { [self] in keys("room\t").map { Array($0.utf8) } }
    }

    func keys(_ start: String) -> [String] {
        let rows = table.rows.page(after: [], limit: .max, bytes: .max, at: 0).publications
        let keys = rows.map { String(decoding: MessageBody.key(of: $0.body) ?? [], as: UTF8.self) }
        return keys.filter { $0.hasPrefix(start) }.map { String($0.dropFirst(start.count)) }
    }

    func occupy(_ room: String) {
        var message = MessageBody(payload: EdgePeer.bytes("{'event':'occupied','channel':'\(room)'}")[...])
        message.key = Array("room\t\(room)".utf8)
        broker.append(Self.room, message.encoded()[...])
    }

    func run(prefix: String, seconds: Int = 1) {
        occupancy.app = app(prefix)
        for _ in 0..<seconds * 20 {
            now = now + .milliseconds(50)
            edge.readClocks()
            occupancy.tick(forwarder, isOwner: true)
            forwarder.handle(exchange(&broker.directives, with: []).map(addressed))
            answer.take()?()
        }
    }

    /// A real broker delivers to each consumer by itself.
    private func addressed(_ directive: EdgeDirective) -> EdgeDirective {
        guard case .broadcast(let room, let publication) = directive, let slot = broker.rooms[Int(room)].live.first
        else { return directive }
        return .publications(SessionID(slot: slot, generation: broker.generations[Int(slot)]), room, [publication])
    }

    func send(_ events: [ForwardedEvent], _ done: @escaping (ForwardFailure?) -> Void) {
        if !isReceiverDown { heard += events.flatMap { describe($0.json) } }
        answer = { [isReceiverDown] in done(isReceiverDown ? ForwardFailure("down") : nil) }
    }

    var deadLetters: [String] {
        log(of: RoomForwarder.deadLetterRoom(of: "app")).flatMap {
            describe(Array((try? MessageBody(decoding: $0.body))?.payload ?? []))
        }
    }

    private func describe(_ event: [UInt8]) -> [String] {
        if isOrdinary { return [String(decoding: event, as: UTF8.self)] }
        let message = (try? JSONMembers(event))?.valueText("data") ?? []
        return PusherOccupancy.events(in: message, of: occupancy.app).compactMap { try? JSONMembers($0) }.map { event in
            ["name", "channel", "user_id"].compactMap(event.string).joined(separator: " ")
        }
    }
}

@Suite struct PusherOccupancyTests {
    @Test func `a new prefix vacates the former channels, occupies its own, and then is the only one on record`() {
        let scene = OccupancyScene()
        scene.run(prefix: "p:")
        for room in ["p:presence-a", "p:presence-a#7", "q:b", "r:c"] { scene.occupy(room) }
        scene.run(prefix: "p:")
        #expect(scene.heard == ["channel_occupied presence-a"])
        scene.run(prefix: "q:")
        let change = ["member_removed presence-a 7", "channel_vacated presence-a", "channel_occupied b"]
        #expect(Array(scene.heard.suffix(3)) == change)
        #expect(scene.keys("prefix\t1\t") == ["q:\t"])
        scene.occupy("p:late")
        scene.occupy("q:next")
        scene.run(prefix: "q:")
        #expect(Array(scene.heard.suffix(2)) == ["channel_occupied b", "channel_occupied next"])
    }

    @Test func `other webhooks hear nothing of the prefixes`() {
        let scene = OccupancyScene()
        scene.isOrdinary = true
        scene.run(prefix: "p:")
        scene.run(prefix: "q:")
        scene.occupy("q:a")
        scene.run(prefix: "q:")
        #expect(scene.keys("prefix\t1\t") == ["q:\t"])
        #expect(scene.heard.map { $0.contains("occupied") } == [true])
    }

    @Test func `a change that the receiver has not taken stays whole in the dead letters`() {
        let scene = OccupancyScene()
        scene.occupy("p:a")
        scene.run(prefix: "p:")
        scene.isReceiverDown = true
        scene.run(prefix: "q:", seconds: 5)
        #expect(scene.keys("prefix\t1\t") == ["q:\t"])
        #expect(scene.deadLetters.last == "channel_vacated a")
    }

    @Test func `a former owner acknowledges nothing that its successor has written`() {
        let scene = OccupancyScene()
        scene.run(prefix: "p:")
        let acknowledged = scene.broker.acknowledged
        scene.isDeposed = true
        scene.occupy("q:a")
        scene.run(prefix: "p:")
        #expect(scene.broker.acknowledged == acknowledged)
    }

    @Test func `nothing is sent with a prefix that is not on record, and the wait is reported`() {
        let scene = OccupancyScene()
        scene.hidesWrites = true
        scene.occupy("p:a")
        scene.run(prefix: "p:", seconds: 3)
        #expect(scene.heard.isEmpty)
        #expect(scene.warnings.count == 1)
        scene.hidesWrites = false
        scene.run(prefix: "p:")
        #expect(scene.heard == ["channel_occupied a"])
    }
}
