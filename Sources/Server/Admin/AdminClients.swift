import Locks
import NIOCore

/// The open connections of an admin port.
final class AdminClients: Sendable {
    let limit: Int
    private let open = Lock<[ObjectIdentifier: any Channel]>([:])

    init(limit: Int) { self.limit = limit }

    var all: [any Channel] { open.withLock { Array($0.values) } }
    var isFull: Bool { open.withLock { $0.count >= limit } }

    func add(_ channel: any Channel) { open.withLock { $0[ObjectIdentifier(channel)] = channel } }
    func remove(_ channel: any Channel) { open.withLock { $0[ObjectIdentifier(channel)] = nil } }
}

/// Limits the connections of an admin port. While the limit is reached, the listener accepts no connections, and
/// clients wait in the listen backlog.
final class AcceptLimit: ChannelDuplexHandler {
    typealias InboundIn = any Channel
    typealias InboundOut = any Channel
    typealias OutboundIn = Never
    typealias OutboundOut = Never

    private let clients: AdminClients
    private var isWaiting = false

    init(_ clients: AdminClients) { self.clients = clients }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let client = unwrapInboundIn(data)
        let clients = clients
        clients.add(client)
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        client.closeFuture.hop(to: context.eventLoop).whenComplete { _ in
            clients.remove(client)
            let (handler, context) = bound.value
            guard handler.isWaiting else { return }
            handler.isWaiting = false
            context.read()
        }
        context.fireChannelRead(data)
    }

    func read(context: ChannelHandlerContext) {
        isWaiting = clients.isFull
        if !isWaiting { context.read() }
    }
}
