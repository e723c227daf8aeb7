import AdminClient
import Backup
import ClusterConfiguration
import EventLoops
import Glibc
import Import
import Locks
import Primitives
import RESP
import SystemOpenSSL

/// A temporary standalone node that serves the contents of a backup. It runs inside this process, on free loopback
/// ports.
struct RestoredNode: Sendable {
    static let name = "restored"
    private static let timeout = Interval.seconds(600)

    let configuration: ClusterConfiguration
    /// How long it took until the node was ready.
    let startTime: Interval

    var node: ClusterConfiguration.Node { configuration.nodes[0] }
    var redis: RedisEndpoint {
        var url = RedisURL()
        (url.host, url.port, url.password) = ("127.0.0.1", node.respPort, configuration.resp.password.text)
        return RedisEndpoint(url)
    }

    var admin: AdminClient {
        AdminClient(host: "127.0.0.1", port: node.adminPort, password: configuration.admin.password)
    }

    /// Starts the node of a configuration that `standalone` has made, and calls `body`.
    static func run<Result>(
        _ unbound: ClusterConfiguration,
        on host: any RestoreHost,
        _ body: (RestoredNode) async throws -> Result
    ) async throws
        -> Result
    {
        let own = try withFreePorts(unbound)
        let restored = MonotonicClock.now()
        let stopReason = StopReason()
        let service = Task {
            do {
                try await host.serve(own, node: name)
                stopReason.note("it was stopped")
            } catch {
                stopReason.note("\(error)")
            }
        }
        do {
            try await awaitReady(own, stopReason)
            let node = RestoredNode(configuration: own, startTime: MonotonicClock.now() - restored)
            let result = try await body(node)
            service.cancel()
            await service.value
            return result
        } catch {
            service.cancel()
            await service.value
            throw error
        }
    }

    /// Why the node has stopped.
    private final class StopReason: Sendable {
        private let reason = Lock<String?>(nil)
        var value: String? { reason.withLock { $0 } }
        func note(_ text: String) { reason.withLock { $0 = text } }
    }

    private static func awaitReady(_ configuration: ClusterConfiguration, _ stopReason: StopReason)
        async throws
    {
        let client = AdminClient(host: "127.0.0.1", port: configuration.nodes[0].adminPort)
        let end = MonotonicClock.now() + timeout
        while let reason = await client.unreadiness() {
            if let reason = stopReason.value { throw BackupFailure("the restored node has stopped: \(reason)") }
            guard MonotonicClock.now() < end else {
                throw BackupFailure("the restored node is not ready: \(reason)")
            }
            try await Task.sleep(for: .milliseconds(50))
        }
    }

    /// Derives a single-node configuration that keeps the settings that affect the data. Random secrets restrict its
    /// ports to this process.
    static func standalone(
        _ configuration: ClusterConfiguration,
        _ directory: String
    ) throws -> ClusterConfiguration {
        var own = configuration
        own.cluster.mode = .standalone
        own.cluster.backplane = .cluster
        own.cluster.id = ""
        var node = ClusterConfiguration.Node()
        node.id = name
        node.dataDirectory = directory
        own.nodes = [node]
        own.region = .init()
        own.auth = .init()
        own.tls = .init()
        own.admin = .init()
        own.mesh = .init()
        own.roles = []
        own.log.minFreeDisk = 0
        // Backends must not receive events about this node, or the backup's messages a second time.
        own.webhooks = []
        own.lifecycle.stream = ""
        for index in own.pusherApps.indices { own.pusherApps[index].webhookURL = "" }
        let secret = try SecureRandom.bytes(count: 32).map { String($0, radix: 16) }.joined()
        own.auth.tokenSecret = Secret(secret)
        own.resp.password = Secret(secret)
        own.admin.password = Secret(secret)
        return own
    }

    private static func withFreePorts(_ configuration: ClusterConfiguration) throws -> ClusterConfiguration {
        var own = configuration
        let ports = try freePorts(3)
        own.nodes[0].gatewayPort = ports[0]
        own.nodes[0].respPort = ports[1]
        own.nodes[0].adminPort = ports[2]
        return own
    }

    private static func freePorts(_ count: Int) throws -> [Int] {
        var sockets: [Int32] = []
        defer { for socket in sockets { close(socket) } }
        return try (0..<count).map { _ in
            let socket = Glibc.socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
            sockets.append(socket)
            var address = sockaddr_in()
            address.sin_family = sa_family_t(AF_INET)
            address.sin_addr.s_addr = UInt32(0x7f00_0001).bigEndian
            var length = socklen_t(MemoryLayout<sockaddr_in>.size)
            let code = withUnsafeMutablePointer(to: &address) {
                $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { place in
                    bind(socket, place, length) == 0 && getsockname(socket, place, &length) == 0 ? 0 : errno
                }
            }
            guard code == 0 else { throw BackupFailure("a loopback port", code) }
            return Int(UInt16(bigEndian: address.sin_port))
        }
    }
}
