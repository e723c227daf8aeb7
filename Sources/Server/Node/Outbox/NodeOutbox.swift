import Admin
import Broker
import ClusterConfiguration
import EventLoops
import Gateway
import Hubs
import Logging
import NIOCore
import NodeKit
import NodeMonitoring
import Postgres
import PostgresOutbox
import Primitives
import Rooms
import Sessions

/// Runs the reader of one `[[postgres_outbox]]` on the shard of its room for failed rows. Confined to that shard's
/// loop, except for `start`, `stop` and `sample`.
final class NodeOutbox: @unchecked Sendable {
    /// A starting node does not know its cluster yet.
    private static let patience = Interval.seconds(5)

    let section: PostgresOutboxSection
    private let runtime: ShardRuntime
    private let events: EventLog
    private let logger: Logger
    /// Nil before the start and after the stop.
    private var reader: OutboxReader?
    private let ownerCheck: OutboxOwnerCheck
    /// Since when no node is known to read.
    private var idleSince: Instant?
    private var lastDelay: (reason: String, time: Instant)?
    private var otherReaderLine = LogThrottle()
    private var delayLine = LogThrottle()
    private var rowLine = LogThrottle()

    init(_ section: PostgresOutboxSection, _ runtime: ShardRuntime, _ node: NodeRuntime, _ relay: AdminRelay?) {
        ownerCheck = OutboxOwnerCheck(name: section.name, on: runtime.shard, node.members, relay)
        self.section = section
        self.runtime = runtime
        events = node.events
        logger = node.logger
    }

    func start() { runtime.shard.loop.execute { self.begin() } }

    /// The next reader finds the rows that are not deleted yet.
    func stop() {
        runtime.shard.loop.execute { [self] in
            reader.take()?.stop()
            runtime.outboxes.removeAll { $0 === self }
            runtime.shard.setNeeds(.step)
        }
    }

    func sample() async -> OutboxSample? { try? await runtime.shard.loop.submit { self.currentSample }.get() }

    private var currentSample: OutboxSample? {
        guard var figures = reader?.figures else { return nil }
        let now = MonotonicClock.now()
        if let idleSince, now - idleSince > NodeOutbox.patience { figures.lag = now - idleSince }
        let delay = lastDelay.flatMap { now - $0.time < .seconds(40) ? $0.reason : nil }
        return OutboxSample(name: section.name, figures: figures, delay: delay)
    }

    private func begin() {
        let edge = runtime.gateway.edge
        let shard = runtime.shard
        var settings = OutboxReader.Settings(
            name: section.name,
            failedRoom: RoomName(section.failedRoom),
            migratedRoom: RoomName(section.migratedRoom)
        )
        settings.pollInterval = section.pollInterval
        settings.batchSize = section.batchSize
        settings.payloadLimit = edge.configuration.httpBody
        settings.waitsForStandby = section.waitsForStandby
        reader = OutboxReader(
            settings,
            hub: runtime.broker.hub,
            api: OutboxCalls(edge, name: section.name),
            seed: UInt64.random(in: .min ... .max),
            connect: { [self] in PostgresSource(section, on: shard) { self.reader?.notify() } },
            report: { [self] event in log(event) }
        )
        runtime.outboxes.append(self)
    }

    func tick(_ now: Instant) {
        guard let reader else { return }
        let isOwner = runtime.broker.owns(reader.settings.failedRoom)
        reader.tick(isOwner: isOwner)
        let figures = reader.figures
        var problem: String?
        if isOwner {
            problem = figures.isReading ? nil : "it needs rooms that are not in Redis, and a free session"
        } else if runtime.broker.acceptsWrites {
            problem = ownerCheck.problem(with: runtime.broker.owner(of: reader.settings.failedRoom), at: now)
        }
        idleSince = problem == nil ? nil : idleSince ?? now
        if let problem, let idleSince, now - idleSince > NodeOutbox.patience { log(.delayed(problem)) }
        if figures.hasOtherReader, otherReaderLine.take(at: now) != nil {
            let text = "PostgreSQL outbox \(section.name) has another reader, which takes some of its rows"
            events.append(kind: "outbox", text)
            logger.error("\(text)")
        }
    }

    private func log(_ event: OutboxReader.Event) {
        let subject = "PostgreSQL outbox \(section.name)"
        let now = MonotonicClock.now()
        switch event {
        case .started: logger.notice("\(subject) is read by this node")
        case .stopped: logger.notice("\(subject) is no longer read by this node")
        case .delayed(let reason):
            lastDelay = (reason, now)
            guard let unwritten = delayLine.take(at: now) else { return }
            events.append(kind: "outbox", "\(subject) is delayed: \(reason)")
            logger.warning("\(subject) is delayed", metadata: ["reason": "\(reason)", "since_last": "\(unwritten)"])
        case .rowsRepeated(let ids):
            let list = ids.map(String.init).joined(separator: ",")
            logger.notice("\(subject) skips rows that it has already published", metadata: ["ids": "\(list)"])
        case .rowFailed(let id, let reason):
            guard let unwritten = rowLine.take(at: now) else { return }
            logger.warning(
                "\(subject) cannot publish a row",
                metadata: [
                    "id": "\(id)", "reason": "\(reason)", "room": "\(section.failedRoom)",
                    "since_last": "\(unwritten)",
                ]
            )
        }
    }
}

/// Brings the callbacks of a `PostgresTable` to a shard's loop, to which it is otherwise confined.
private final class PostgresSource: OutboxSource, @unchecked Sendable {
    private let shard: Shard
    private let onNotify: () -> Void
    private var table: PostgresTable?
    private var done: ((Result<OutboxPage, OutboxFailure>) -> Void)?

    init(_ section: PostgresOutboxSection, on shard: Shard, onNotify: @escaping () -> Void) {
        self.shard = shard
        self.onNotify = onNotify
        table = PostgresTable(url: section.url.text, table: section.table, channel: section.channel) { [self] in
            onLoop { self.onNotify() }
        }
    }

    func exchange(_ request: OutboxRequest, _ done: @escaping (Result<OutboxPage, OutboxFailure>) -> Void) {
        self.done = done
        table?.exchange(request) { [self] result in onLoop { self.done.take()?(result) } }
    }

    func close() { table.take()?.close() }

    private func onLoop(_ body: @escaping @Sendable () -> Void) {
        shard.loop.execute { [self] in
            guard table != nil else { return }
            body()
            shard.setNeeds(.step)
        }
    }
}
