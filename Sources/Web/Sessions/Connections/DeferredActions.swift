import ClientProtocol
import DequeModule
import Primitives

/// Sessions to close or resume once the current event has been handled. Doing either immediately would reenter code
/// that is still working on the session's queue or input.
final class DeferredActions {
    /// A crowd whose commands have waited for the same owner is resumed over several ticks.
    private static let timePerTick = Interval.milliseconds(20)

    private var resumable: Deque<ClientSession> = []
    private var timeSpent = Interval.zero
    /// The time between the last two ticks was not enough for the sessions that were resumed.
    private(set) var isBehind = false
    private var yielding: [ClientSession] = []
    private var closing: [(session: ClientSession, disconnect: Disconnect)] = []

    func close(_ session: ClientSession, with disconnect: Disconnect) { closing.append((session, disconnect)) }

    /// Resumes the session's paused input after the current directive.
    func resume(_ session: ClientSession) { resumable.append(session) }

    /// The same at the next tick, so that others are served in between.
    func resumeAtNextTick(_ session: ClientSession) { yielding.append(session) }

    func tick() {
        isBehind = timeSpent >= DeferredActions.timePerTick
        timeSpent = .zero
        guard !yielding.isEmpty else { return }
        resumable += yielding
        yielding = []
    }

    func shuffleResumes(using random: inout Xoshiro256) {
        for index in resumable.indices { resumable.swapAt(index, Int(random.below(UInt64(index + 1)))) }
    }

    func runCloses() {
        while let (session, disconnect) = closing.popLast() { session.close(disconnect, waitsForPeer: false) }
    }

    func runResumes() {
        guard let loop = resumable.first?.edge.context.loop else { return }
        let (start, before) = (loop.now, timeSpent)
        for _ in 0..<resumable.count {
            guard timeSpent < DeferredActions.timePerTick, let session = resumable.popFirst() else { return }
            session.resume()
            timeSpent = before + (loop.now - start)
        }
    }
}
