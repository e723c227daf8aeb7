import ClientProtocol
import DequeModule
import Hubs
import Primitives
import Rooms

/// How a session's input is read under load.
enum InputPace {
    /// With the backpressure for the priority of its last publish.
    case open(RoomPriority)
    /// Not until the `ClientThrottle` resumes it.
    case paused
}

/// Applies the `LoadShedder`'s decisions to sessions: pauses them, resumes them in turn, and tells those that were
/// rejected when the overload is over.
final class ClientThrottle {
    private static let subscribeRate = RateLimit(perSecond: 500, burst: 128)

    private let context: EdgeContext
    private let sessions: SessionRegistry
    /// Indexed by priority, longest wait first.
    private var paused = RoomPriority.allCases.map { _ in Deque<SessionID>() }
    private var notices = DrainNotices()
    private var subscribesFullAt: UInt64 = 0

    init(context: EdgeContext, sessions: SessionRegistry) {
        self.context = context
        self.sessions = sessions
    }

    func apply(_ admission: LoadShedder.Admission, to session: ClientSession) {
        guard !session.hasEnded else { return }
        if admission.isRejected { notices.noteRefusal(of: session.id) }
        if context.shedder.isLimited(admission.priority) { session.heartbeat.extendPongDeadline() }
        guard case .open = session.pace else { return }
        session.pace = admission.mustPause ? .paused : .open(admission.priority)
        if admission.mustPause { paused[Int(admission.priority.rawValue)].append(session.id) }
    }

    /// A saturated loop spreads a burst of low-priority subscribes over time. Only for clients that retry.
    func admitsSubscribe(to room: RoomName) -> Bool {
        context.shedder.loopPressure == .calm || context.shedder.priority(of: room) != .low
            || ClientThrottle.subscribeRate.take(&subscribesFullAt, now: context.now)
    }

    func forget(_ session: SessionID) { notices.forget(session) }

    func tick(_ deferred: DeferredActions) {
        for priority in RoomPriority.allCases {
            let row = Int(priority.rawValue)
            guard !paused[row].isEmpty else { continue }
            for _ in 0..<min(paused[row].count, context.shedder.clientsToResume(at: priority)) {
                guard let session = sessions[paused[row].removeFirst()] else { continue }
                session.pace = .open(priority)
                deferred.resume(session)
            }
            // The first client may take all tokens, and would then be the first to pause again.
            deferred.shuffleResumes(using: &context.random)
        }
        guard !notices.isEmpty, !context.shedder.isLimited(.low) else { return }
        for id in notices.takeNext() { sessions[id]?.announceCapacity() }
    }
}

extension ClientError {
    static let overloaded = ClientError(
        code: 111,
        message: "overloaded: low-priority rooms are being shed, try again later; nothing was done",
        isTemporary: true
    )
}
