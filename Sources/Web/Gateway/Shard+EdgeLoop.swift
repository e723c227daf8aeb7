import EventLoops
import NIOCore
import Primitives
import Sessions

/// An event loop gives the web clients of its shard the time and its turns.
extension Shard: EdgeLoop {
    package var clocks: (now: Instant, wall: Timestamp) {
        let now = now
        return (now, WallClock.time(at: now))
    }

    package func needsFlush(at time: Instant) {
        loop.scheduleTask(deadline: .uptimeNanoseconds(time.nanoseconds)) { self.setNeeds(.flush) }
    }

    package func randomNumber() -> UInt64 { entropy.next() }
    package func sha1(_ bytes: [UInt8]) -> [UInt8] { SHA1(bytes).bytes }
}
