import EventLoops
import Hubs
import NIOCore
import Primitives
import RESPServer

/// Runs the Redis clients of one shard: gives `RESPEdge` its sockets, clocks and turns.
///
/// The owner of the shard must settle the broker in the step phase of each turn, and then call `handle` with the
/// broker's directives. The edge requests that phase with `Shard.setNeeds(.step)`. Confined to the shard's loop.
package final class RESPShard: @unchecked Sendable {
    package let loop: Shard
    package let edge: RESPEdge
    /// New connections whose descriptor has this number or a higher one are refused, because few descriptors are left.
    package var descriptorCeiling = Int32.max
    /// True if the newest connection was refused for lack of descriptors.
    package private(set) var isShortOfDescriptors = false

    /// Can be called on any thread. Everything else happens on `loop`, beginning with `start`.
    package init(node: RESPNode, loop: Shard, broker: any RESPBroker) {
        self.loop = loop
        edge = RESPEdge(node: node, loop: loop, broker: broker)
    }

    /// Registers for the shard's timer and for the end of its turns. The closures keep the edge alive as long as its
    /// loop. With a weak reference, every retain would go through a side table, which takes a third of a read's time.
    package func start() {
        let edge = edge
        edge.start()
        loop.atEveryTick { now, wall in edge.tick(now: now, wall: wall) }
        loop.atEndOfTurn(.flush) { edge.flush() }
    }

    /// Accepts a new socket of the listener. Returns nil to close it without an answer.
    package func accept(
        _ stream: ByteStream,
        _ listener: RESPListenerSettings,
        _ tls: ClientTLS? = nil
    ) -> (any ByteStreamHandler)? {
        isShortOfDescriptors = stream.number >= descriptorCeiling
        stream.maxTail = edge.settings.queryBuffer
        let keepAlive = edge.settings.keepAlive
        if keepAlive != StreamSettings.standardKeepAlive { stream.setKeepAlive(keepAlive) }
        // As in Redis, the clients of a Unix socket have its path as their address.
        var address = listener.port == 0 ? "\(listener.address):0" : "?:0"
        if let remote = stream.remoteAddress, let host = remote.ipAddress, let port = remote.port {
            address = host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
        }
        return TLSStream.accept(stream, tls, refusal: "-ERR this port needs TLS, for example redis-cli --tls\r\n") {
            edge.accept($0, listener, address: address, isShort: isShortOfDescriptors)
        }
    }
}

extension Shard: RESPLoop {
    package func execute(_ body: @escaping @Sendable () -> Void) { loop.execute(body) }
}

/// What a node needs from its Redis clients' edges.
extension RESPShard {
    package var metrics: RESPMetrics { edge.metrics }

    /// Carries out the broker's directives for this shard's connections.
    package func handle(_ directives: [EdgeDirective]) { edge.handle(directives) }
    package func retire() { edge.retire() }
    package func serve() { edge.serve() }
    package func move(_ count: Int, within timeout: Interval) -> Int { edge.move(count, within: timeout) }
    package func cut() -> Int { edge.cut() }
    package func stop() { edge.stop() }
}
