import Primitives

/// The environment of a client edge: clocks, turns, random numbers and SHA-1. Implemented by a node's event loop and by
/// the simulator.
package protocol EdgeLoop: AnyObject {
    var now: Instant { get }
    var wall: Timestamp { get }
    /// Both at once, which may take only one reading.
    var clocks: (now: Instant, wall: Timestamp) { get }

    /// The broker was called and has to be settled in this turn.
    func needsSettling()
    /// There is output for `ClientEdge.endTurn` to write at the end of this turn.
    func needsFlush()
    /// The same for a turn at this time.
    func needsFlush(at time: Instant)

    /// Must be unpredictable, because clients are identified by these numbers.
    func randomNumber() -> UInt64
    /// For the WebSocket handshake.
    func sha1(_ bytes: [UInt8]) -> [UInt8]
}

extension EdgeLoop {
    package var clocks: (now: Instant, wall: Timestamp) { (now, wall) }

    /// For a loop whose clock stands still during a turn. It never has output left for a later one.
    package func needsFlush(at time: Instant) { needsFlush() }
}
