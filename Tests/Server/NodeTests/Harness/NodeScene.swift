import Admin
import ClusterConfiguration
import EventLoops
import Logging
import Primitives
import TestKit
import Testing

@testable import Node
@testable import NodeData
@testable import NodeKit
@testable import NodeSettings
@testable import SWIM

/// The parts of the node n1 in this process: with a real data directory, but without listeners or peers.
struct NodeScene {
    private struct Capture: LogHandler {
        let lines: Shared<[String]>
        var metadata: Logger.Metadata = [:]
        var logLevel = Logger.Level.notice

        subscript(metadataKey key: String) -> Logger.Metadata.Value? {
            get { metadata[key] }
            set { metadata[key] = newValue }
        }

        func log(event: LogEvent) {
            let details = (event.metadata ?? [:]).map { " \($0.key)=\($0.value)" }.sorted().joined()
            lines.change { $0.append("\(event.message)\(details)") }
        }
    }

    let directory: TemporaryDirectory
    let logged = Shared<[String]>([])

    init() throws { directory = try TemporaryDirectory() }

    func configuration(_ text: String = "") throws -> ClusterConfiguration {
        let node = "node = [{ id = 'n1', data_dir = '\(directory.path)' }]\n"
        let environment = ["VENCEJO_LOG_WAL_FILE_SIZE": "1MiB", "VENCEJO_LOG_MIN_FREE_DISK": "0"]
        return try ClusterConfiguration.load(text: node + text, path: "c.toml", environment: environment)
    }

    func setup(_ text: String = "", join: [String] = []) throws -> NodeSetup {
        try setup(with: configuration(text), join: join)
    }

    func setup(with file: ClusterConfiguration, join: [String] = []) throws -> NodeSetup {
        let logger = Logger(label: "n1") { _ in Capture(lines: logged) }
        let own = file.nodes[0]
        let live = LiveSettings(file)
        return try NodeSetup(file, own: own, addresses: OwnAddresses(own), join: join, live: live, logger: logger)
    }

    /// Starts the node, and stops it after `body`.
    func run(_ text: String = "", join: [String] = [], _ body: (NodeRuntime) async throws -> Void) async throws {
        try await serve(setup(text, join: join), hasBroker: false) { try await body($0.node) }
    }

    /// The same with a running broker, whose loop then owns most parts of the node.
    func serve(
        _ setup: NodeSetup,
        hasBroker: Bool = true,
        awaitsCluster: Bool = false,
        _ body: (NodeReport) async throws -> Void
    ) async throws {
        let (storage, recovery) = try NodeStorage.open(setup) { _ in }
        let cluster = try await KnownCluster.find(setup, storage, nil)
        let events = EventLog(setup)
        let members = ClusterMembers(cluster.members, setup, storage, nil, events) {}
        let loops = Shards(count: 1, uring: .never, pollsIfBusy: false)
        let node = try NodeRuntime(setup, storage, ShardInboxes(loops, setup.logger), nil, members, events)
        if hasBroker {
            var recovery = recovery
            let shards = try BrokerShards(on: loops, node, cluster, &recovery)
            try await shards.start()
            shards.followReloads(of: node)
            if awaitsCluster { await shards.awaitCluster() }
        }
        // A broker that outlived its directory would end the process.
        var failure: (any Error)?
        do { try await body(NodeReport(node: node, shards: loops, redis: nil)) } catch { failure = error }
        events.flush()
        await storage.stop()
        try await loops.shutDown()
        if let failure { throw failure }
    }

    /// The error that `body` throws, as text. Empty if there is none.
    static func failure(_ body: () async throws -> Void) async -> String {
        do { try await body() } catch { return "\(error)" }
        return ""
    }

    /// The events after the one about the start.
    static func events(of node: NodeRuntime) -> [String] {
        node.events.latest(100).dropFirst().map { "\($0.kind): \($0.text)" }
    }

    /// The node `n<number>` as gossip knows it.
    static func member(_ number: UInt64, _ state: MemberState = .alive, isJoining: Bool = false) throws -> Member {
        var metadata = try MemberMetadata(node: NodeID(number), name: "n\(number)", host: "seen", meshPort: 1)
        metadata.isJoining = isJoining
        let address = GossipAddress(host: "192.0.2.\(number)", port: 7947)!
        return Member(metadata: metadata, address: address, incarnation: 0, state: state, since: .zero)
    }

    /// The samples of metrics, by their names followed by the values of their labels.
    static func figures<Source>(_ metrics: [Metric<Source>], of source: Source) -> [String: Double] {
        var snapshot = MetricSnapshot(node: "n1")
        snapshot.add(metrics, of: source)
        return snapshot.samples.reduce(into: [:]) { figures, sample in
            let labels = sample.labels.sorted { $0.key < $1.key }.map(\.value)
            figures[([sample.name] + labels).joined(separator: " ")] = sample.value
        }
    }

    /// Sets one field at a time, and expects the figure of its name to add it up over two shards.
    static func expectSums<Part, Number: FixedWidthInteger>(
        _ metrics: [Metric<[Part]>],
        of blank: Part,
        _ fields: [String: WritableKeyPath<Part, Number>]
    ) {
        for (name, field) in fields {
            var parts: [Part] = [blank, blank]
            parts[0][keyPath: field] = 3
            parts[1][keyPath: field] = 4
            let figure: Double? = figures(metrics, of: parts)[name]
            #expect(figure == 7, "\(name)")
        }
    }
}
