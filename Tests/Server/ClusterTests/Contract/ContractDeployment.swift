import AdminClient
import Foundation
import TestKit
import Testing

@testable import vencejo

/// Running nodes as an application sees them, whatever their mode.
struct ContractDeployment {
    typealias Object = [String: Any]

    enum Kind: CaseIterable {
        case cluster, standalone, redis
        /// Without administrative commands and scripts, as on hosted services.
        case hostedRedis

        static var here: [Kind] { RedisProcess.isInstalled ? allCases : [.cluster, .standalone] }

        var options: ProcessCluster.Options {
            var options = ProcessCluster.Options()
            options.partitions = 1
            switch self {
            case .cluster: break
            case .standalone:
                options.mode = "standalone"
                options.nodes = 1
            case .redis, .hostedRedis:
                options.mode = "redis"
                options.nodes = 2
            }
            if self == .hostedRedis {
                options.redisArguments =
                    ["CLIENT", "CONFIG"].flatMap { ["--rename-command", $0, ""] }
                    + ["--user", "default", "on", "nopass", "~*", "&*", "+@all", "-@dangerous", "-@scripting"]
            }
            options.sections = """
                [auth]
                token_secret = "a secret for the tokens of the tests only"
                api_key = "backend"
                default_access = "allow"
                [[namespace]]
                prefix = "few"
                retention = { count = 3 }
                [[namespace]]
                prefix = "brief"
                retention = { time = "1s" }

                """
            return options
        }
    }

    /// A connection that speaks the Centrifugo protocol.
    final class Client {
        let socket: PlainSocket
        private var lastCommand = 0

        init(port: Int) throws { socket = try PlainSocket.connect(port, "/connection/websocket") }

        deinit { socket.close() }

        /// Returns the command's result. Throws if the node refuses it or disconnects.
        @discardableResult
        func ask(_ method: String, _ fields: String) async throws -> Object {
            lastCommand += 1
            socket.send(#"{"id":\#(lastCommand),"\#(method)":{\#(fields)}}"#)
            func reply() -> Object? { socket.objects.first { $0["id"] as? Int == lastCommand } }
            _ = try await eventually(within: 20) { reply() != nil || socket.isEnded }
            guard let result = reply()?[method] as? Object else {
                throw ClusterFailure("\(method): \(socket.received)")
            }
            return result
        }

        /// Waits for these offsets, whether replayed or live.
        func expect(_ offsets: ClosedRange<Int>) async throws {
            func received() -> [Int] {
                socket.objects.flatMap { object -> [Object] in
                    if let live = (object["push"] as? Object)?["pub"] as? Object { return [live] }
                    return (object["subscribe"] as? Object)?["publications"] as? [Object] ?? []
                }.compactMap { $0["offset"] as? Int }
            }
            _ = try await eventually(within: 20) { received().count >= offsets.count }
            #expect(received() == Array(offsets))
        }
    }

    let cluster: ProcessCluster
    /// A token of the user ann.
    private let token: String

    static func run(_ options: ProcessCluster.Options, _ body: (ContractDeployment) async throws -> Void) async throws {
        try await ProcessCluster.run(options) { cluster in
            try await cluster.startAndAwaitReady()
            for index in cluster.nodes.indices where options.mode != "redis" {
                try #require(try await eventually(within: 30) { try await cluster.status(index).isAtNewestLevel })
            }
            let made = try await Executable.run(["token", "--user", "ann", "--config", cluster.configurationPath])
            try await body(ContractDeployment(cluster: cluster, token: try #require(made.lines.last)))
        }
    }

    /// The path of the binary of an earlier release, if this machine has one.
    static func release(_ version: String) async throws -> String? {
        for program in RealProcesses.ReleaseTests.previous
        where try await Executable.run(program, ["--version"]).lines == [version] { return program }
        return nil
    }

    static func hasReleases(_ versions: [String]) async throws -> Bool {
        for version in versions where try await release(version) == nil { return false }
        return true
    }

    /// - Parameter program: nil for the binary under test.
    func restart(_ node: Int, program: String?) async throws {
        #expect(await cluster.stop(node) == .code(0))
        try cluster.start(node, program: program)
        try await cluster.awaitReady()
    }

    /// Connects as ann. Node numbers wrap around, so that a scenario fits any number of nodes.
    func connect(_ node: Int) async throws -> Client {
        let client = try Client(port: cluster.nodes[node % cluster.nodes.count].gateway)
        try await client.ask("connect", #""token":"\#(token)""#)
        return client
    }

    /// Returns the body of the HTTP API's response.
    func call(_ node: Int, _ method: String, _ fields: String) async throws -> String {
        let index = node % cluster.nodes.count
        return try await cluster.post(index, "/api/" + method, "{\(fields)}", headers: [("X-API-Key", "backend")]).text
    }

    private func result(of response: String) throws -> Object {
        let object = try JSONSerialization.jsonObject(with: Data(response.utf8)) as? Object
        guard let result = object?["result"] as? Object else { throw ClusterFailure(response) }
        return result
    }

    /// Returns the message's offset.
    @discardableResult
    func publish(_ node: Int, _ room: String, key: String? = nil) async throws -> Int? {
        let fields = #""channel":"\#(room)","data":1"# + (key.map { #","idempotency_key":"\#($0)""# } ?? "")
        return try result(of: try await call(node, "publish", fields))["offset"] as? Int
    }

    func history(_ node: Int, _ room: String) async throws -> [Int] {
        let page = try result(of: try await call(node, "history", #""channel":"\#(room)","limit":100"#))
        return (page["publications"] as? [Object] ?? []).compactMap { $0["offset"] as? Int }
    }

    func succeeds(_ command: String...) async throws -> Bool {
        try await Executable.run(command + ["--config", cluster.configurationPath]).exit == .code(0)
    }
}
