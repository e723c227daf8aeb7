import Access
import Hubs
import Primitives
import Rooms
import Tracing

/// Traces messages from their arrival at a shard to the sockets of its sessions. It exists only while a trace is
/// active.
final class DeliveryTracer {
    private static let messagesMax: UInt32 = 16_384

    let recorder: TraceRecorder
    /// The latest messages, by the `traceNumber` of their frames.
    private var messages: [UInt32: TracedMessage] = [:]
    private var lastNumber: UInt32

    /// - Parameter firstNumber: random, because queues may still hold frames that an earlier tracer has numbered.
    init(_ recorder: TraceRecorder, firstNumber: UInt32) { (self.recorder, lastNumber) = (recorder, firstNumber) }

    /// Returns the `traceNumber` for a message's frames.
    func number(_ publication: Publication, in room: RoomRecord) -> UInt32 {
        guard let message = message(publication, in: room) else { return 0 }
        lastNumber = max(1, lastNumber &+ 1)
        messages[lastNumber &- DeliveryTracer.messagesMax] = nil
        messages[lastNumber] = message
        return lastNumber
    }

    private func message(_ publication: Publication, in room: RoomRecord) -> TracedMessage? {
        let name = RoomName(room.name)
        return recorder.covers(name) ? TracedMessage(publication, in: name, epoch: room.epoch) : nil
    }

    /// - Parameter record: may be that of a former room, if all subscribers are Redis clients.
    func arrived(_ publication: Publication, in room: RoomName, _ record: RoomRecord, subscribers: Int) {
        guard recorder.covers(room) else { return }
        let message = TracedMessage(publication, in: room, epoch: RoomName(record.name) == room ? record.epoch : 0)
        let age = message.age(at: recorder.time)
        recorder.record(.fanout, .message(message), "reached a shard after \(age) ms; subscribers: \(subscribers)")
    }

    func dropped(_ publication: Publication, in room: RoomRecord, for sessions: [ClientSession], _ reason: DropCause) {
        guard let message = message(publication, in: room) else { return }
        for session in sessions { record(.dropped, .message(message), session, reason.rawValue) }
    }

    /// Subscribers do not get a message, as they or its publisher have asked. Unlike a drop, that is not a problem.
    func withheld(
        _ publication: Publication,
        in room: RoomRecord,
        from sessions: @autoclosure () -> [ClientSession],
        _ reason: (ClientSession) -> String
    ) {
        guard !publication.isBookkeeping, let message = message(publication, in: room) else { return }
        for session in sessions() { record(.fanout, .message(message), session, "not sent: \(reason(session))") }
    }

    enum DropCause: String {
        case expired = "its time to live has passed"
        case overload = "shed under overload, because the room's priority is low"
        case tooLarge = "larger than limits.write_limit"
    }

    /// The message is part of the reply to a subscribe.
    func recovered(_ publication: Publication, in room: RoomRecord, by session: ClientSession) {
        guard let message = message(publication, in: room) else { return }
        record(.sent, .message(message), session, "from the history, with the reply to its subscribe")
    }

    func sent(_ frames: [OutboundFrame], to session: ClientSession, wasQueued: Bool = false) {
        for frame in frames where !frame.bytes.isEmpty {
            guard let message = messages[frame.traceNumber] else { continue }
            let age = message.age(at: recorder.time)
            let isSlow = wasQueued && age >= TraceRecorder.slowMilliseconds
            let source = wasQueued ? ", from the client's queue" : ""
            record(.sent, .message(message), session, isProblem: isSlow, "written after \(age) ms\(source)")
        }
    }

    func queued(_ frame: OutboundFrame, for session: ClientSession) {
        guard !session.phase.isHeld, let message = messages[frame.traceNumber] else { return }
        record(.queued, .message(message), session, "the client reads slowly: \(session.lag) bytes are waiting")
    }

    func dropped(_ frame: OutboundFrame, in room: RoomName, for session: ClientSession) {
        let subject = messages[frame.traceNumber].map(TraceSubject.message) ?? .room(room)
        record(.dropped, subject, session, congestion(of: session))
    }

    func paused(_ room: RoomName, at offset: UInt64, for session: ClientSession) {
        record(.paused, .room(room), session, "\(congestion(of: session)); it will catch up from offset \(offset)")
    }

    private func congestion(of session: ClientSession) -> String {
        session.phase.isLeaving ? "the node is draining" : "the client's queue is full (\(session.lag) bytes)"
    }

    /// A reader of Durable Streams gets these messages.
    func sent(_ publications: ArraySlice<Publication>, in room: RoomName, epoch: UInt64, to reader: Identity) {
        guard recorder.covers(room) else { return }
        let client = TracedClient(user: reader.user, address: reader.address, via: "durable_streams")
        for publication in publications {
            let message = TracedMessage(publication, in: room, epoch: epoch)
            let (step, detail): (TraceStep, String) =
                publication.isStale(at: recorder.time)
                ? (.dropped, DropCause.expired.rawValue) : (.sent, "written after \(message.age(at: recorder.time)) ms")
            recorder.record(step, .message(message), user: reader.user, client: client, detail)
        }
    }

    func record(
        _ step: TraceStep,
        _ subject: TraceSubject,
        _ session: ClientSession,
        isProblem: Bool = false,
        _ detail: @autoclosure () -> String
    ) {
        let user = session.identity.user
        recorder.record(step, subject, user: user, client: TracedClient(session), isProblem: isProblem, detail())
    }
}

extension TracedClient {
    init(_ session: ClientSession) {
        self.init(
            user: session.identity.user,
            id: session.connectionID,
            address: session.identity.address,
            via: "\(session.form.encoding.name)/\(session.form.framing.transportName)"
        )
    }
}
