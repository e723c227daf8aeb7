import Admin
import ClusterConfiguration
import EventLoops
import Gateway
import Logging
import NodeKit
import NodeSettings
import Primitives
import Tracing

/// Answers `DiagnosticQuery`s, and turns the shards' client incidents into events.
package actor NodeDiagnostics {
    private static let surveysMax = 8

    private let setup: any NodeStart
    private let live: LiveSettings
    /// One for each shard.
    package nonisolated let probes: [ShardProbe]
    /// Nil if the node exports no spans.
    package nonisolated let spans: SpanExporter?
    private let events: EventLog
    /// Kept apart, so that clients cannot push out the history of the cluster.
    package nonisolated let clientEvents: EventLog
    private var incidents = ClientIncidents()
    private var surveys = 0
    private var recentSurveys = RecentSurveys()

    package init(_ setup: any NodeStart, _ live: LiveSettings, _ probes: [ShardProbe], _ events: EventLog) {
        self.setup = setup
        self.live = live
        self.probes = probes
        self.events = events
        clientEvents = EventLog(setup, file: .clients)
        spans = SpanExporter.start(setup, probes)
    }

    /// Runs until it is cancelled.
    package func run() async {
        let (notices, notifier) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        for probe in probes { try? await probe.run { $0.watch { notifier.yield() } } }
        for await _ in notices {
            repeat {
                await summarizeIncidents(isLast: false)
                guard (try? await Task.sleep(for: .seconds(2))) != nil else { return }
            } while !incidents.isEmpty
        }
    }

    /// Writes the last events and spans of a node that shuts down.
    package func finish() async {
        await summarizeIncidents(isLast: true)
        events.append(kind: "node", EventLog.shutdown)
        for log in [events, clientEvents] { log.flush() }
        await spans?.flush()
    }

    private func summarizeIncidents(isLast: Bool) async {
        for probe in probes {
            if var taken = try? await probe.run({ $0.takeIncidents() }) { incidents.take(from: &taken) }
        }
        for (kind, text) in incidents.takeSummaries(at: MonotonicClock.now(), isLast: isLast) {
            clientEvents.append(kind: kind.rawValue, text)
        }
    }

    package func answer(_ query: DiagnosticQuery) async -> CommandOutcome {
        do {
            switch query {
            case .trace(let id, let filter, let logs, let stops):
                return try await poll(id, filter, logs: logs, stops: stops)
            case .rooms(let order, let limit, let pattern): return try await rooms(order, limit: limit, pattern)
            case .events(let filter):
                return .done(AdminJSON.encode(EventList(events.history + clientEvents.history, filter)))
            case .settings: return .done(AdminJSON.encode(["settings": live.running.lines]))
            case .namespace(let room): return .done(namespace(of: room).json())
            }
        } catch {
            return .unavailable("the node is stopping")
        }
    }

    private func namespace(of room: String) -> NamespaceReport {
        let namespace = live.running.namespace(for: room.utf8)
        return NamespaceReport(
            prefix: namespace.prefix,
            deliveryClass: namespace.deliveryClass.rawValue,
            isKeyed: namespace.isKeyed,
            isEditable: namespace.isEditable
        )
    }

    private func rooms(_ order: RoomList.Order, limit: Int, _ pattern: RoomPattern?) async throws -> CommandOutcome {
        guard surveys < NodeDiagnostics.surveysMax else {
            return .unavailable("\(surveys) requests for rooms are in flight: try again in a second")
        }
        surveys += 1
        defer { surveys -= 1 }
        let partitions = setup.configuration.cluster.partitions
        let survey = RoomSurvey(
            node: setup.own.id,
            partitions: partitions,
            order: order,
            limit: limit,
            pattern: pattern
        )
        let owned = try await survey.ownedPartitions(on: probes)
        if let list = recentSurveys.answer(to: survey, partitions: owned, at: MonotonicClock.now()) {
            return .done(AdminJSON.encode(list))
        }
        let (list, visited) = try await survey.run(on: probes)
        recentSurveys.keep(list, of: survey, visited: visited, at: MonotonicClock.now())
        return .done(AdminJSON.encode(list))
    }

    private func poll(_ id: String, _ filter: TraceFilter, logs: Bool, stops: Bool) async throws -> CommandOutcome {
        var pages: [TracePage] = []
        for probe in probes {
            guard let page = try await probe.run({ $0.poll(id, filter, stops: stops) }) else {
                return .refused("\(TraceRecorder.tracesMax) traces are already running: stop one, or let it expire")
            }
            pages.append(page)
        }
        let page = TracePage(merging: pages)
        if logs { for record in page.records { log(record) } }
        return .done(AdminJSON.encode(page))
    }

    private func log(_ record: TraceRecord) {
        let fields: [String: String?] = [
            "at": String(record.time), "step": record.step.rawValue, "correlation_id": record.correlationID,
            "message_id": record.messageID, "room": record.room, "user": record.user, "client": record.client,
            "detail": record.detail,
        ]
        setup.logger.notice("trace", metadata: fields.compactMapValues { $0.map { .string(PrintableText.of($0)) } })
    }
}
