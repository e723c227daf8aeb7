import Hubs
import Primitives
import Rooms

/// One shard's access to one stream, through a session at the broker.
///
/// Readers at the same offset share a read. Those at the end of the stream share one subscription, which only serves to
/// wake them: they then read from the room's owner, so that a page and the stream's status always agree.
final class StreamFeed {
    typealias WriteResult = Result<PublishOutcome, RequestError>

    private struct Read {
        let offset: StreamOffset
        let wakeUps: UInt64
        let readers: [StreamReader]
        /// The messages after the offset, while those before it are being read.
        var history: HistoryResult?
    }

    /// How long the subscription outlives its last reader, whose next poll is probably on its way.
    private static let linger = Interval.seconds(2)

    let room: RoomName
    let session: SessionID
    private let context: EdgeContext
    private var lastRequest: UInt64 = 0
    private var writes: [UInt64: (WriteResult) -> Void] = [:]
    private var reads: [UInt64: Read] = [:]
    /// Has an entry for each offset that is being read. Readers that arrive meanwhile wait for the next read, because
    /// the current one may lack a write that they know of.
    private var queued: [StreamOffset: [StreamReader]] = [:]
    private var parked: [ObjectIdentifier: StreamReader] = [:]
    /// The end of the stream, unless it may have changed since it was read.
    private var tail: StreamOffset?
    /// The end of the last page, so that live readers of text need no second read.
    private var known: (offset: StreamOffset, boundary: TextBoundary)?
    private var wakeUps: UInt64 = 0
    private var status = StreamStatus()
    private var isSubscribed = false
    private var needsRetry = false
    private var lingersUntil = Instant.zero

    init(_ room: RoomName, session: SessionID, context: EdgeContext) {
        self.room = room
        self.session = session
        self.context = context
    }

    var isIdle: Bool { writes.isEmpty && reads.isEmpty && parked.isEmpty && context.now >= lingersUntil }

    func close() {
        _ = context.broker.unsubscribe(session, room: room)
        context.broker.closeSession(session)
        context.noteBrokerCall()
    }

    func tick() {
        if !parked.isEmpty { keepAlive() }
        if needsRetry { wake() }
    }

    private func nextToken() -> RequestToken {
        context.noteBrokerCall()
        lastRequest += 1
        return RequestToken(session: session, command: lastRequest)
    }

    // MARK: Writing

    /// Returns the token for a request to the broker that is answered by `.published`.
    func token(then done: @escaping (WriteResult) -> Void) -> RequestToken {
        let token = nextToken()
        writes[token.command] = done
        return token
    }

    func published(_ number: UInt64, _ result: WriteResult) { writes.removeValue(forKey: number)?(result) }

    /// Restarts the stream's time to live, if it has one.
    private func keepAlive() {
        guard status.needsTouch(at: context.wall) else { return }
        status.lastUse = context.wall
        context.rooms.perform(nextToken(), RoomPass(exempt: .followUp, room)) { .stream($0, StreamCommand(.touch)) }
    }

    // MARK: Reading

    /// Gives the reader the page at its offset. With `mayWait`, a reader at the end only gets one after a change.
    func read(for reader: StreamReader, mayWait: Bool) {
        if mayWait, reader.offset == tail { park(reader) } else { read(reader.offset, for: [reader]) }
    }

    private func read(_ offset: StreamOffset, for readers: [StreamReader]) {
        guard queued[offset]?.append(contentsOf: readers) == nil else { return }
        queued[offset] = []
        let token = nextToken()
        reads[token.command] = Read(offset: offset, wakeUps: wakeUps, readers: readers)
        var since: Position?
        if case .after(let epoch, let offset) = offset { since = Position(epoch: epoch, offset: offset) }
        context.rooms.history(token, readers[0].pass, since: since, limit: offset == .now ? 0 : .max, reverse: false)
    }

    func wasRead(_ number: UInt64, _ result: Result<HistoryResult, RequestError>) {
        guard var read = reads.removeValue(forKey: number) else { return }
        guard case .success(let history) = result else { return finish(read, with: result) }
        if let later = read.history {
            return finish(read, with: .success(later), after: TextBoundary(after: history.publications))
        }
        guard case .after(_, let offset) = read.offset, let status = history.stream,
            StreamCharset(status.options) != nil, history.first <= offset,
            offset < history.offset || offset == status.end
        else { return finish(read, with: result) }
        if let known, known.offset == read.offset { return finish(read, with: result, after: known.boundary) }
        let (token, end) = (nextToken(), Position(epoch: history.epoch, offset: offset + 1))
        read.history = history
        reads[token.command] = read
        context.rooms.history(token, read.readers[0].pass, since: end, limit: TextBoundary.reach, reverse: true)
    }

    private func finish(
        _ finished: Read,
        with result: Result<HistoryResult, RequestError>,
        after boundary: TextBoundary = TextBoundary()
    ) {
        if let next = queued.removeValue(forKey: finished.offset), !next.isEmpty { read(finished.offset, for: next) }
        if isSubscribed { lingersUntil = context.now + StreamFeed.linger }
        do throws(StreamFailure) {
            let history = try result.mapError { StreamFailure($0) }.get()
            let isStrict = context.configuration.hasStrictStreams
            let page = try StreamPage(
                history,
                from: finished.offset,
                after: boundary,
                isStrict: isStrict,
                at: context.wall
            )
            if page.count > 0 { known = (StreamOffset(page.range.next), page.nextBoundary) }
            if page.range.isUpToDate, finished.wakeUps == wakeUps {
                tail = page.range.isFinal ? nil : StreamOffset(page.range.next)
            }
            status = page.status
            if finished.readers.contains(where: \.keepsStreamAlive) { keepAlive() }
            for reader in finished.readers { reader.receive(page) }
        } catch {
            tail = nil
            for reader in finished.readers {
                if error.isTemporary, reader.mayWait {
                    parked[ObjectIdentifier(reader)] = reader
                    needsRetry = true
                } else {
                    reader.fail(error)
                }
            }
        }
    }

    // MARK: Waiting

    private func park(_ reader: StreamReader) {
        parked[ObjectIdentifier(reader)] = reader
        guard !isSubscribed else { return }
        // Its confirmation wakes the readers, so they miss nothing that is written until then.
        isSubscribed = true
        var options = SubscribeOptions(timeout: .endless)
        options.watchesStream = true
        context.rooms.subscribe(nextToken(), reader.pass, options: options)
    }

    /// Returns false if the reader was not waiting.
    @discardableResult
    func unpark(_ reader: StreamReader) -> Bool { parked.removeValue(forKey: ObjectIdentifier(reader)) != nil }

    /// The stream may have changed.
    func wake() {
        wakeUps += 1
        tail = nil
        needsRetry = false
        guard !parked.isEmpty else { return }
        let groups = Dictionary(grouping: parked.values, by: \.offset)
        parked = [:]
        for (offset, readers) in groups { read(offset, for: readers) }
    }

    /// The node is cut off from the stream. The readers' next requests may reach another node.
    func windUpReaders() {
        var readers = Array(parked.values)
        for read in reads.values { readers += read.readers }
        for waiting in queued.values { readers += waiting }
        for reader in readers where reader.mayWait { reader.windUp() }
    }

    /// The subscription was refused or cancelled. The readers continue at the next tick, and subscribe again.
    func lostSubscription() { (isSubscribed, needsRetry) = (false, true) }
}
