import EventLoops
import NIOCore
import Sessions

/// The client listener of a node. Each shard has its own listening socket, and a connection stays on the shard that
/// accepted it.
package final class Gateway: Sendable {
    private let listener: Listener
    private let shards: [GatewayShard]

    /// The bound port.
    package var port: Int { listener.port }

    private init(listener: Listener, shards: [GatewayShard]) {
        self.listener = listener
        self.shards = shards
    }

    /// Binds the port and starts to accept connections. `shards` must have been started.
    ///
    /// - Parameter tls: the certificates for TLS clients. Nil disables TLS.
    package static func open(
        host: String,
        port: Int,
        backlog: Int = 4096,
        shards: [GatewayShard],
        tls: ClientTLS? = nil
    ) async throws -> Gateway {
        precondition(!shards.isEmpty)
        let configuration = shards[0].configuration
        var settings = ListenerSettings(host: host, port: port)
        settings.backlog = backlog
        settings.stream.receiveBuffer =
            configuration.socketReceiveBuffer > 0 ? configuration.socketReceiveBuffer : nil
        settings.stream.sendBuffer = configuration.socketSendBuffer > 0 ? configuration.socketSendBuffer : nil
        settings.stream.highWater = configuration.highWatermark
        settings.stream.lowWater = configuration.highWatermark / 2
        let listener = try await Listener.open(settings, on: shards.map(\.loop)) { loop, stream in
            for shard in shards where shard.loop === loop { return shard.accept(stream, tls) }
            return nil
        }
        return Gateway(listener: listener, shards: shards)
    }

    package func stopAccepting() async { await listener.close() }

    /// Closes the listener and all connections.
    package func stop() async {
        await listener.close()
        for shard in shards {
            _ = try? await shard.loop.loop.submit { shard.stop() }.get()
        }
    }
}
