import EventLoops
import Glibc
import Locks
import NIOCore
import Primitives
import TestKit
import Testing

/// Passes its input to a closure.
private final class Reader: ByteStreamHandler {
    private let take: ([UInt8]) -> Void

    init(_ take: @escaping ([UInt8]) -> Void) { self.take = take }

    func received(_ bytes: UnsafeMutableRawBufferPointer) -> Int {
        take(Array(bytes))
        return bytes.count
    }

    func writabilityChanged(_ isWritable: Bool) {}
    func closed(_ reason: StreamCloseReason) {}
}

/// Leaves its input unread until it is resumed, and then takes its time.
private final class Sleeper: ByteStreamHandler, @unchecked Sendable {
    let stream: ByteStream
    private let take: () -> Void
    private var hasPaused = false
    private let paused: (Sleeper) -> Void

    init(_ stream: ByteStream, paused: @escaping (Sleeper) -> Void, take: @escaping () -> Void) {
        (self.stream, self.paused, self.take) = (stream, paused, take)
    }

    func received(_ bytes: UnsafeMutableRawBufferPointer) -> Int {
        guard hasPaused else {
            hasPaused = true
            stream.pauseReading()
            paused(self)
            return 0
        }
        usleep(20_000)
        take()
        return bytes.count
    }

    func writabilityChanged(_ isWritable: Bool) {}
    func closed(_ reason: StreamCloseReason) {}
}

@Suite struct CrowdedLoopTests {
    @Test("the kept input of streams that are resumed together is spread over turns")
    func resumed() async throws {
        let shards = Shards(count: 1)
        let loop = shards.all[0].loop
        let events = Lock<[String]>([])
        let sleepers = Lock<[Sleeper]>([])
        let listener = try await Listener.open(ListenerSettings(host: "127.0.0.1", port: 0), on: shards.all) {
            Sleeper($1) { sleeper in
                sleepers.withLock { $0.append(sleeper) }
            } take: {
                events.withLock { $0.append("client") }
                loop.execute { events.withLock { $0.append("task") } }
            }
        }
        let clients = try (0..<3).map { _ in try RawSocket(port: listener.port) }
        for client in clients { #expect(client.send([1])) }
        #expect(blockUntil { sleepers.withLock { $0.count } == 3 })
        loop.execute { for sleeper in sleepers.withLock({ $0 }) { sleeper.stream.resumeReading() } }
        #expect(blockUntil { events.withLock { $0.count } == 6 })
        #expect(events.withLock { $0 } == ["client", "task", "client", "task", "client", "task"])
        withExtendedLifetime(clients) {}
        await listener.close()
        try await shards.shutDown()
    }

    @Test(
        "slow input of many sockets is spread over turns, and an urgent socket is read in between",
        arguments: ByteStreamTests.ways
    )
    func crowd(uring: UringUse) async throws {
        let shards = Shards(count: 1, uring: uring)
        let loop = shards.all[0].loop
        let events = Lock<[String]>([])
        let inputs = Lock<Set<[UInt8]>>([])
        var settings = ListenerSettings(host: "127.0.0.1", port: 0)
        settings.stream.isUrgent = true
        let urgent = try await Listener.open(settings, on: shards.all) { _, _ in
            Reader { _ in events.withLock { $0.append("urgent") } }
        }
        let peer = try RawSocket(port: urgent.port)
        let ordinary = try await Listener.open(ListenerSettings(host: "127.0.0.1", port: 0), on: shards.all) { _, _ in
            Reader { bytes in
                _ = peer.send([1])
                // This is more than a turn's time for sockets.
                usleep(20_000)
                inputs.withLock { _ = $0.insert(bytes) }
                events.withLock { $0.append("client") }
                loop.execute { events.withLock { $0.append("task") } }
            }
        }
        let clients = try (0..<6).map { _ in try RawSocket(port: ordinary.port) }
        #expect(blockUntil { ordinary.accepted.value == 6 && urgent.accepted.value == 1 })
        let messages = clients.indices.map { [UInt8](repeating: UInt8($0), count: 200) }
        // Sent on the loop, so that it finds all sockets ready at once.
        try await loop.submit {
            for (client, message) in zip(clients, messages) { _ = client.send(message) }
            usleep(20_000)
        }.get()

        #expect(blockUntil { events.withLock { $0.count { $0 == "task" } } == 6 })
        let turns = events.withLock { $0 }.split(separator: "task")
        #expect(turns.map { $0.count { $0 == "client" } }.filter { $0 > 0 } == [1, 1, 1, 1, 1, 1])
        #expect(turns.prefix(4).contains { $0.contains("urgent") })
        #expect(inputs.withLock { $0 } == Set(messages))
        withExtendedLifetime(clients) {}
        await urgent.close()
        await ordinary.close()
        try await shards.shutDown()
    }
}
