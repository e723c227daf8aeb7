import Glibc

/// The system calls of a lone stored publish on three nodes, made by threads that do nothing else.
///
/// The owner sends each record to both followers, and all three write and sync it. The owner answers after its own
/// sync and one follower's. As in a cluster, two of three records reach it through another node.
enum BareQuorum {
    private static let recordBytes = 128

    static func measure(count: Int, directory: String) throws -> LatencySummary {
        let links = try connectedPairs(count: 5)
        let sockets = links.flatMap { [$0.near, $0.far] }
        defer { for socket in sockets { close(socket) } }
        let (toOwner, toRelay, relayed, toFollowers) = (links[0], links[1], links[2], Array(links[3...]))
        let logs = try (0..<3).map { _ in try BareFile(directory: directory, bytes: recordBytes) }
        let roles: [@Sendable () throws -> Void] = [
            { try lead(for: [toOwner.far, relayed.far], followers: toFollowers.map(\.near), logs[0]) },
            { try follow(toFollowers[0].far, logs[1]) },
            { try follow(toFollowers[1].far, logs[2]) },
            { relay(from: toRelay.far, to: relayed.near) },
        ]
        @Sendable func stopAll() { for socket in sockets { shutdown(socket, Int32(SHUT_RDWR)) } }
        let threads = roles.map { role in
            BackgroundTask {
                defer { stopAll() }
                try role()
            }
        }
        var latencies: [UInt64] = []
        for record in 0..<count {
            let (socket, start) = (record.isMultiple(of: 3) ? toOwner.near : toRelay.near, Clock.now())
            send(record, to: socket)
            guard receive(from: socket) == record else { break }
            latencies.append(Clock.now() - start)
        }
        stopAll()
        // All threads exit before their sockets are closed.
        for outcome in threads.map({ thread in Result { try thread.wait() } }) { try outcome.get() }
        guard latencies.count == count else { throw BenchError("a round trip on loopback has failed") }
        return LatencySummary(nanoseconds: latencies)
    }

    private static func lead(for clients: [Int32], followers: [Int32], _ log: BareFile) throws {
        while let client = awaitInput(clients), let record = receive(from: client) {
            for follower in followers { send(record, to: follower) }
            try log.write(record: record)
            try log.sync()
            // The slower follower's answers are read with those for later records.
            var confirmed = -1
            while confirmed < record {
                guard let follower = awaitInput(followers), let number = receive(from: follower) else { return }
                confirmed = number
            }
            send(record, to: client)
        }
    }

    private static func follow(_ owner: Int32, _ log: BareFile) throws {
        while var record = receive(from: owner) {
            // One write and one sync cover everything that has arrived.
            while let next = receive(from: owner, flags: Int32(MSG_DONTWAIT)) { record = next }
            try log.write(record: record)
            try log.sync()
            send(record, to: owner)
        }
    }

    private static func relay(from client: Int32, to owner: Int32) {
        while let record = receive(from: client) {
            send(record, to: owner)
            guard let answer = receive(from: owner) else { return }
            send(answer, to: client)
        }
    }

    // MARK: Messages, which are the numbers of records

    /// The receiver notices if it fails.
    private static func send(_ record: Int, to socket: Int32) {
        _ = withUnsafeBytes(of: record) { Glibc.send(socket, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL)) }
    }

    private static func receive(from socket: Int32, flags: Int32 = Int32(MSG_WAITALL)) -> Int? {
        var record = 0
        let isWhole = withUnsafeMutableBytes(of: &record) { recv(socket, $0.baseAddress, $0.count, flags) == $0.count }
        return isWhole ? record : nil
    }

    private static func awaitInput(_ sockets: [Int32]) -> Int32? {
        var watched = sockets.map { pollfd(fd: $0, events: Int16(POLLIN), revents: 0) }
        guard poll(&watched, nfds_t(watched.count), 10_000) > 0 else { return nil }
        return watched.first { $0.revents != 0 }?.fd
    }
}
