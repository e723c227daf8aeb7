import Dispatch
import Glibc
import Synchronization

/// A publisher and a subscriber of one channel that find their Redis through Sentinels, as a client library does. They
/// measure how a failover affects programs that use Redis directly.
///
/// The probe runs on its own thread with blocking sockets, so that the load does not delay it.
final class SentinelProbe: Sendable {
    struct Result {
        /// The times at which messages were received, in nanoseconds and ascending order.
        var heard: [UInt64] = []
        var published: UInt64 = 0
        var delivery = DeliveryCounts()
    }

    private static let channel = "bench:probe"
    private let isStopping = Atomic<Bool>(false)
    private let isSubscribed = Atomic<Bool>(false)
    private let finished = DispatchSemaphore(value: 0)
    /// Written by the thread before it signals `finished`, and read afterwards.
    private let outcome = Outcome()
    private let sentinels: [UInt16]
    private let interval: UInt64

    // Safe: the semaphore orders the only write before the only read.
    private final class Outcome: @unchecked Sendable {
        var result = Result()
    }

    /// Publishes every `interval` nanoseconds.
    init(sentinels: [UInt16], interval: UInt64) {
        self.sentinels = sentinels
        self.interval = interval
        startThread { [self] in
            outcome.result = run()
            finished.signal()
        }
    }

    /// True once a message has been received.
    var isRunning: Bool { isSubscribed.load(ordering: .acquiring) }

    func stop() -> Result {
        isStopping.store(true, ordering: .releasing)
        finished.wait()
        return outcome.result
    }

    private func run() -> Result {
        var result = Result()
        var counter = DeliveryCounter()
        while !isStopping.load(ordering: .acquiring) {
            guard let (publisher, subscriber) = try? connect() else {
                Clock.sleep(milliseconds: 50)
                continue
            }
            exchange(publisher, subscriber, &result, &counter)
        }
        result.delivery = counter.total(through: result.published)
        return result
    }

    /// Connects to a server that a Sentinel names as master, and that also reports itself as master.
    private func connect() throws -> (RedisPipe, RedisPipe) {
        for sentinel in sentinels {
            guard let port = RedisReplication.masterPort(sentinel: sentinel) else { continue }
            let publisher = try RedisPipe(port: port, timeoutMilliseconds: 1000)
            guard try publisher.call(["ROLE"]).first == "master" else { continue }
            let subscriber = try RedisPipe(port: port, timeoutMilliseconds: 1000)
            _ = try subscriber.call(["SUBSCRIBE", Self.channel])
            return (publisher, subscriber)
        }
        throw BenchError("no Sentinel names a master")
    }

    /// Publishes and receives until a connection breaks.
    private func exchange(
        _ publisher: RedisPipe,
        _ subscriber: RedisPipe,
        _ result: inout Result,
        _ counter: inout DeliveryCounter
    ) {
        while !isStopping.load(ordering: .acquiring) {
            let begin = Clock.now()
            do {
                // If the server did not accept a publish, its number is used again.
                let number = result.published + 1
                guard let heard = try? Int(publisher.call(["PUBLISH", Self.channel, "\(number)"]).first ?? "") else {
                    return
                }
                result.published = number
                guard heard > 0 else { continue }
                guard let message = try subscriber.receive(), let text = message.last, let value = UInt64(text) else {
                    return
                }
                counter.receive(value)
                result.heard.append(Clock.now())
                isSubscribed.store(true, ordering: .releasing)
            } catch {
                return
            }
            let spent = Clock.now() - begin
            if spent < interval { Clock.sleep(milliseconds: UInt32((interval - spent) / 1_000_000)) }
        }
    }
}
