import EventLoops
import NIOCore
import Primitives
import RESPServer
import Sessions

/// An event loop gives the edges of its shard the time and its turns.
extension Shard: EdgeLoop, RESPLoop {
    package var now: Instant { MonotonicClock.now() }
    package var wall: Timestamp { WallClock.now() }
    package func needsSettling() { setNeeds(.step) }
    package func needsFlush() { setNeeds(.flush) }
    package func needsFlush(at time: Instant) {
        loop.scheduleTask(deadline: .uptimeNanoseconds(time.nanoseconds)) { self.setNeeds(.flush) }
    }
    package func execute(_ body: @escaping @Sendable () -> Void) { loop.execute(body) }

    package func randomNumber() -> UInt64 { entropy.next() }
    package func sha1(_ bytes: [UInt8]) -> [UInt8] { SHA1(bytes).bytes }
}
