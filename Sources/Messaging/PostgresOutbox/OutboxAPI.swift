import Hubs
import Primitives
import Rooms

/// Why a row, or one of its steps, was not carried out.
package struct OutboxRefusal: Error, Sendable {
    package let reason: String
    /// A later attempt may succeed.
    package let isTemporary: Bool
    /// What a temporary refusal means for the rows that wait because of it.
    private(set) var delay: OutboxDelay
    /// Another reader has claimed the partition.
    let isFenced: Bool
    let isTimeout: Bool
    let isDiskFull: Bool
    let isErasureLimit: Bool
    /// The partition's answer, if the partition has refused the step.
    private(set) var outcome: PublishOutcome?

    package init(_ reason: String, isTemporary: Bool, cause: RequestError? = nil) {
        self.reason = reason
        delay = OutboxDelay(reason: reason)
        switch cause {
        case .refused(.deferred)?, .refused(.idempotencyFull)?: self.isTemporary = true
        // The partition has a receipt of this outcome, and would repeat it.
        case .refused?: self.isTemporary = false
        default: self.isTemporary = isTemporary
        }
        isFenced = cause == .refused(.deferred(.fenced))
        isTimeout = cause == .timeout
        isDiskFull = cause == .diskFull
        isErasureLimit = cause == .refused(.changeRefused(.tooManyErasures))
        if case .refused(let outcome)? = cause { self.outcome = outcome }
    }

    /// The reader's own refusal of a step that a later batch will try again.
    init(postponedBy delay: OutboxDelay) {
        self.init("postponed", isTemporary: true)
        self.delay = delay
    }
}

/// The answer to a request. Only writes to rooms have an outcome.
package typealias OutboxAnswer = Result<PublishOutcome?, OutboxRefusal>

/// One request of a row, such as one room of a broadcast.
package struct OutboxStep {
    /// The room that it writes to, or nil if it does something else.
    let room: RoomName?
    /// The offset of the message that it changes, or 0.
    let changedMessage: UInt64
    /// It starts only once all earlier steps are answered, and later ones wait for it.
    let runsAlone: Bool
    /// A partition accepts it although its disks are full.
    let onlyRemoves: Bool
    let start: (RequestToken) -> OutboxRefusal?

    /// - Parameter start: sends the request, or returns why not. If it is sent, it is answered once.
    package init(
        room: RoomName?,
        changedMessage: UInt64 = 0,
        runsAlone: Bool = false,
        onlyRemoves: Bool = false,
        start: @escaping (RequestToken) -> OutboxRefusal?
    ) {
        self.room = room
        self.changedMessage = changedMessage
        self.runsAlone = runsAlone || room == nil
        self.onlyRemoves = onlyRemoves
        self.start = start
    }
}

/// The server API of the reader's shard.
package protocol OutboxAPI: AnyObject {
    var now: Instant { get }
    /// Opens a session at the hub, or returns nil at the limit. `receive` gets the answers to all of its requests.
    func open(_ receive: @escaping (_ command: UInt64, OutboxAnswer) -> Void) -> SessionID?
    func close()
    func steps(of row: OutboxRow) -> Result<[OutboxStep], OutboxRefusal>
}

/// A connection to the table.
package protocol OutboxSource: AnyObject {
    /// One at a time. `done` is called once, later, on the reader's thread. After `close`, it need not be.
    func exchange(_ request: OutboxRequest, _ done: @escaping (Result<OutboxPage, OutboxFailure>) -> Void)
    func close()
}
