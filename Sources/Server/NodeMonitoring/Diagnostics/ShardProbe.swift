import Broker
import EventLoops
import Gateway
import Hubs
import NIOCore
import Primitives
import RESPGateway
import RESPServer
import Rooms
import Sessions
import Tracing

/// Attaches traces, spans and rate measurements to a shard, and detaches itself as soon as there are none.
///
/// Confined to the shard's loop, except for `shard`, `run` and `exportSpans`.
package final class ShardProbe: PublishObserver, @unchecked Sendable {
    typealias Traffic = [RoomName: Flow]

    struct Flow {
        var messages = 0
        var bytes = 0
        /// The room's owner has found no subscriber for the last message.
        var hasNoSubscribers = false
    }

    /// The records of each step that all shards of a node hold for a trace.
    private static let recordsPerStep = 512
    private static let measuredRoomsMax = 100_000

    let hub: Hub
    /// Nil in Redis mode.
    package let broker: Broker?
    private let gateway: GatewayShard
    private let resp: RESPEdge?
    private let recorder: TraceRecorder
    private var measurements: [UInt64: Traffic] = [:]
    private var diagnostics: EdgeDiagnostics { gateway.edge.diagnostics }
    var shard: Shard { gateway.loop }
    package var hasClients: Bool { gateway.metrics.activeSessions > 0 }

    package init(_ gateway: GatewayShard, hub: Hub, broker: Broker? = nil, resp: RESPShard? = nil, shards: Int) {
        self.gateway = gateway
        self.hub = hub
        self.broker = broker
        self.resp = resp?.edge
        let capacity = max(32, ShardProbe.recordsPerStep / shards)
        recorder = TraceRecorder(node: gateway.configuration.nodeName, capacity: capacity, clock: WallClock.now)
    }

    /// Runs `body` on the shard's loop. Throws if that has been shut down.
    package func run<Value: Sendable>(_ body: @escaping @Sendable (ShardProbe) -> Value) async throws -> Value {
        try await gateway.loop.loop.submit { body(self) }.get()
    }

    /// From now on, expires traces every two seconds, and calls `onIncidents` if there are any to take. It uses the
    /// shard's ticks, because polling would wake idle shards.
    func watch(onIncidents: @escaping @Sendable () -> Void) {
        var due = Instant.zero
        gateway.loop.atEveryTick { [self] now, wall in
            guard now >= due else { return }
            due = now + .seconds(2)
            diagnostics.spans?.expire(at: wall)
            if recorder.isActive { expireTraces() }
            if !diagnostics.incidents.isEmpty || resp?.incidents.isEmpty == false { onIncidents() }
        }
    }

    /// From now on, reports new outcomes of requests with the shard's ticks, at most twice a second.
    package func watchOutcomes(_ report: @escaping @Sendable (Outcomes, Instant) -> Void) {
        var due = Instant.zero
        var reported = Outcomes()
        gateway.loop.atEveryTick { [self] now, _ in
            guard now >= due else { return }
            due = now + .milliseconds(500)
            let total = Outcomes(hub.outcomes, gateway.metrics, resp?.metrics)
            guard total != reported else { return }
            report(total.since(reported), now)
            reported = total
        }
    }

    // MARK: Traces

    func poll(_ id: String, _ filter: TraceFilter, stops: Bool) -> TracePage? {
        let page = recorder.poll(id, filter, at: MonotonicClock.now())
        if stops { recorder.stop(id) }
        updateAttachments()
        return page
    }

    func exportSpans(to sink: any SpanSink, ratio: Double?) {
        shard.loop.execute { [self] in
            diagnostics.spans = SpanTracer(gateway.edge, to: sink, ratio: ratio, hasOwners: broker != nil) { [hub] in
                hub.writeRefusal == nil
            }
            updateAttachments()
        }
    }

    private func expireTraces() {
        recorder.expire(at: MonotonicClock.now())
        updateAttachments()
    }

    private func updateAttachments() {
        hub.observer = recorder.isActive || !measurements.isEmpty || diagnostics.spans != nil ? self : nil
        if !recorder.isActive {
            diagnostics.stopTracing()
            resp?.tracer = nil
        } else if diagnostics.publishes == nil {
            let channels = resp.map { ChannelTracer($0, recorder) }
            resp?.tracer = channels
            diagnostics.startTracing(gateway.edge, to: recorder) { channels?.client(of: $0) }
        }
    }

    func takeIncidents() -> ClientIncidents {
        var all = ClientIncidents()
        all.take(from: &diagnostics.incidents)
        if let resp { all.take(from: &resp.incidents) }
        return all
    }

    // MARK: Rates

    func startMeasuring(_ id: UInt64) {
        measurements[id] = [:]
        updateAttachments()
    }

    func finishMeasuring(_ id: UInt64) -> Traffic {
        defer { updateAttachments() }
        return measurements.removeValue(forKey: id) ?? [:]
    }

    private func count(bytes: Int, in room: RoomName, hasNoSubscribers: Bool = false) {
        for id in Array(measurements.keys) {
            if let known = measurements[id]?[room] {
                measurements[id]?[room] = Flow(
                    messages: known.messages + 1,
                    bytes: known.bytes + bytes,
                    hasNoSubscribers: hasNoSubscribers
                )
            } else if measurements[id]?.count ?? 0 < ShardProbe.measuredRoomsMax {
                measurements[id]?[room.compacted()] = Flow(
                    messages: 1,
                    bytes: bytes,
                    hasNoSubscribers: hasNoSubscribers
                )
            }
        }
    }

    // MARK: PublishObserver

    package func willPublish(_ body: ArraySlice<UInt8>, to room: RoomName, _ token: RequestToken, isAnswered: Bool) {
        if broker == nil { count(bytes: body.count, in: room) }
        diagnostics.publishes?.willPublish(body, to: room, token, isAnswered: isAnswered)
        diagnostics.spans?.willPublish(body, to: room, token, isAnswered: isAnswered)
    }

    package func didOrder(_ publication: Publication, in room: RoomName, epoch: UInt64, nodes: Int, subscribers: Int) {
        count(bytes: publication.body.count, in: room, hasNoSubscribers: nodes == 0)
        diagnostics.publishes?.didOrder(publication, in: room, epoch: epoch, nodes: nodes, subscribers: subscribers)
        diagnostics.spans?.didOrder(publication, in: room, epoch: epoch, nodes: nodes, subscribers: subscribers)
    }
}
