import Primitives

/// The thread that a `RESPEdge` lives on: an event loop, or the simulator.
package protocol RESPLoop: AnyObject {
    var now: Instant { get }
    var wall: Timestamp { get }

    /// The broker was called and must be settled in this turn.
    func needsSettling()
    /// There is output for the end of this turn.
    func needsFlush()
    /// Runs the closure on this thread, soon. May be called on any thread.
    func execute(_ body: @escaping @Sendable () -> Void)
}
