import EventLoops
import NIOCore
import NIOPosix

/// Gives NIO the result of a finished lookup. With its own resolver, the lookup would use up the connect timeout.
package struct ResolvedHost: Resolver, Sendable {
    package struct Unknown: Error, CustomStringConvertible { package let description: String }

    private let addresses: [String]
    private let loop: any EventLoop

    /// Fails with `Unknown` if the host has no address.
    package static func lookUp(_ host: String, on loop: any EventLoop) -> EventLoopFuture<ResolvedHost> {
        if (try? SocketAddress(ipAddress: host, port: 0)) != nil {
            return loop.makeSucceededFuture(ResolvedHost(addresses: [host], loop: loop))
        }
        let promise = loop.makePromise(of: ResolvedHost.self)
        HostLookup.start(host) { found in
            guard !found.addresses.isEmpty else {
                return promise.fail(Unknown(description: "\(host): \(found.failure)"))
            }
            promise.succeed(ResolvedHost(addresses: found.addresses, loop: loop))
        }
        return promise.futureResult
    }

    package func initiateAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> { answer(.inet, port) }

    package func initiateAAAAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> { answer(.inet6, port) }

    package func cancelQueries() {}

    private func answer(_ family: NIOBSDSocket.ProtocolFamily, _ port: Int) -> EventLoopFuture<[SocketAddress]> {
        loop.makeSucceededFuture(
            addresses.compactMap { SocketAddress(literal: $0, port: port) }.filter { $0.protocol == family }
        )
    }
}
