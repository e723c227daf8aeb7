import Glibc

/// The system calls of a crowd's stored publishes on three nodes, made by threads that do nothing else.
///
/// Each node has an event loop, a log, and a thread for its clients. As in `Crowd`, the load is open-loop. There are
/// no heartbeats and no replies to publishes.
struct BareCrowd {
    let connections: Int
    let roomSize: Int
    let publishes: Int
    /// Publishes per second.
    let rate: Double

    private typealias Pair = (near: Int32, far: Int32)

    /// Returns the latency of each delivery, in nanoseconds.
    func measure(directory: String) throws -> [UInt64] {
        let nodes = 0..<BareNode.count
        let files = try nodes.map { _ in try BareFile(directory: directory, bytes: 128) }
        var sockets: [Int32] = []
        defer { for socket in sockets { close(socket) } }
        func kept(_ pairs: [Pair]) -> [Pair] {
            sockets += pairs.flatMap { [$0.near, $0.far] }
            return pairs
        }
        let (mesh, publishers) = (kept(try connectedPairs(count: 3)), kept(try connectedPairs(count: 3)))
        let peers = [[mesh[0].near, mesh[1].near], [mesh[0].far, mesh[2].near], [mesh[1].far, mesh[2].far]]
        let logs = try nodes.flatMap { _ in kept([try Self.localPair()]) }
        let members = try nodes.map { kept(try connectedPairs(count: share(of: max(connections, roomSize), at: $0))) }

        let stopAll: @Sendable () -> Void = { [sockets] in for socket in sockets { shutdown(socket, Int32(SHUT_RDWR)) }
        }
        let servers = nodes.flatMap { number in
            let node = BareNode(
                number: number,
                peers: peers[number],
                log: logs[number].near,
                publisher: publishers[number].far,
                subscribers: members[number].map(\.far),
                deliveriesPerRecord: share(of: roomSize, at: number)
            )
            let log = BackgroundTask {
                defer { stopAll() }
                try BareNode.writeLog(files[number], for: logs[number].far)
            }
            return [log, BackgroundTask { node.serve() }]
        }
        // Starting the threads is not timed.
        let start = Clock.now() + 200_000_000
        let clients = nodes.map { node in
            BackgroundTask { try load(node, publisher: publishers[node].near, members[node].map(\.near), from: start) }
        }
        // Waiting for a task polls, which would add to the load.
        Clock.sleep(milliseconds: UInt32(Double(publishes) / rate * 1000))
        let latencies = clients.map { thread in Result { try thread.wait() } }
        // All threads exit before their sockets are closed.
        stopAll()
        for outcome in servers.map({ thread in Result { try thread.wait() } }) { try outcome.get() }
        return try latencies.flatMap { try $0.get() }
    }

    private func share(of total: Int, at node: Int) -> Int { (total + node) / BareNode.count }

    private static func localPair() throws -> Pair {
        var ends: [Int32] = [0, 0]
        guard socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0 else {
            throw BenchError("no socket: \(lastError())")
        }
        return (ends[0], ends[1])
    }

    /// Publishes every third record, and reads all of one node's deliveries.
    private func load(_ node: Int, publisher: Int32, _ members: [Int32], from start: UInt64) throws -> [UInt64] {
        Generator.stopPreempting()
        let epoll = try Epoll()
        defer { epoll.close() }
        for socket in members {
            guard epoll.add(socket, token: Int(socket), .read) else { throw BenchError("epoll: \(lastError())") }
        }
        func due(_ record: Int) -> UInt64 { start + UInt64(Double(record) / rate * 1e9) }
        var (link, next, frame) = (BareLink(publisher), node, BareNode.emptyFrame)
        var latencies: [UInt64] = []
        while latencies.count < publishes * share(of: roomSize, at: node) {
            let now = Clock.now()
            guard now < due(publishes) + 30_000_000_000 else { throw BenchError("a bare crowd has stalled") }
            while next < publishes, due(next) <= now {
                link.add(.publish, next)
                next += BareNode.count
            }
            link.flush()
            for index in 0..<max(0, epoll.wait(milliseconds: 1)) {
                let socket = Int32(epoll.event(index).token)
                let isWhole = frame.withUnsafeMutableBytes {
                    recv(socket, $0.baseAddress, $0.count, Int32(MSG_WAITALL)) == $0.count
                }
                guard isWhole else { throw BenchError("cannot receive on loopback: \(lastError())") }
                latencies.append(Clock.now() - due(frame[0]))
            }
        }
        return latencies
    }
}
