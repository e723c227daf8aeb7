import EventLoops
import Gateway
import Hubs
import NIOCore
import NIOPosix
import Primitives
import Rooms
import Sessions
import TestKit
import Testing

/// A gateway with one shard on a free loopback port over a fake broker.
final class TestNode: Sendable {
    let shards: Shards
    let edge: GatewayShard
    let broker: FakeBroker
    let gateway: Gateway

    private init(shards: Shards, edge: GatewayShard, broker: FakeBroker, gateway: Gateway) {
        self.shards = shards
        self.edge = edge
        self.broker = broker
        self.gateway = gateway
    }

    static func start(
        tls: ClientTLS? = nil,
        _ change: (inout GatewayConfiguration) -> Void = { _ in }
    ) async throws -> TestNode {
        var configuration = GatewayConfiguration()
        configuration.node = NodeID(7)
        // Raw clients answer no pings: a test that takes longer than an interval would read one instead of a message,
        // and lose its connections. Tests of the heartbeat set their own.
        configuration.pingInterval = .seconds(3600)
        change(&configuration)
        let shards = Shards(count: 1)
        let broker = FakeBroker()
        let edge = GatewayShard(configuration: configuration, loop: shards[0], broker: broker)
        try await shards[0].loop.submit {
            shards[0].atEndOfTurn(.step) { drain(broker, edge) }
            edge.start()
            shards[0].startTicking()
        }.get()
        let gateway = try await Gateway.open(host: "127.0.0.1", port: 0, shards: [edge], tls: tls)
        return TestNode(shards: shards, edge: edge, broker: broker, gateway: gateway)
    }

    private static func drain(_ broker: FakeBroker, _ edge: GatewayShard) {
        while !broker.directives.isEmpty {
            let batch = broker.directives
            broker.directives = []
            edge.handle(batch)
        }
    }

    var port: Int { gateway.port }
    var url: String { "ws://127.0.0.1:\(port)" }

    /// Runs on the loop; the resulting directives are delivered in the same turn.
    func onLoop<Value: Sendable>(_ body: @escaping @Sendable (FakeBroker, GatewayShard) -> Value) async -> Value {
        let (broker, edge, shard) = (broker, edge, shards[0])
        return try! await shard.loop.submit {
            let value = body(broker, edge)
            shard.setNeeds(.step)
            return value
        }.get()
    }

    func publish(_ room: String, _ json: String, timeToLive: UInt64 = 0) async {
        await onLoop { broker, _ in
            broker.append(
                RoomName(room),
                MessageBody(payload: Array(json.utf8)[...], timeToLive: timeToLive).encoded()[...]
            )
            return ()
        }
    }

    var metrics: GatewayMetrics {
        get async { await onLoop { _, edge in edge.metrics } }
    }

    /// Waits until a condition on the loop holds. Returns false if it never does.
    func eventually(_ condition: @escaping @Sendable (FakeBroker, GatewayShard) -> Bool) async -> Bool {
        (try? await TestKit.eventually { await onLoop(condition) }) ?? false
    }

    /// Stops pings and timeouts, so that a stalled test cannot miss a short deadline. The clock keeps running.
    func holdTimers() async { await onLoop { _, shard in shard.loop.stopTicking() } }

    func releaseTimers() async {
        await takeInput()
        await onLoop { _, shard in shard.loop.startTicking() }
    }

    /// Runs the held timers until they send the client something. It then has unlimited time to answer.
    func runTimers(untilInputFor client: RawClient) async throws {
        await takeInput()
        let hasInput = await eventually { _, shard in
            if client.hasInput { return true }
            shard.edge.tick(now: shard.loop.now, wall: shard.loop.wall)
            return false
        }
        try #require(hasInput)
    }

    /// Gives the loop enough turns to accept a connection and to read what clients have sent.
    func takeInput() async {
        for _ in 0..<4 { await onLoop { _, _ in () } }
    }

    func stop() async {
        await gateway.stop()
        try? await shards[0].loop.submit { [shards] in shards[0].stopTicking() }.get()
        try? await shards.shutDown()
    }
}

extension String {
    func range(of other: String) -> Range<String.Index>? { ranges(of: other).first }
}
