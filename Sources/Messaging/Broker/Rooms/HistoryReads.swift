import PeerProtocol
import Primitives
import Rooms

/// The histories that an owner is reading from its log, and who waits for them.
///
/// Requests for the same range share one read. On a slow disk, relays time out and retry. Separate reads would slow the
/// disk down further, and none of them would ever finish in time.
struct HistoryReads {
    /// Equal parts have the same messages.
    struct Part: Hashable {
        var room: RoomName
        var epoch: UInt64
        var from: UInt64
        var limit: Int
        /// No message from this offset on is in the answer. Nil for registrations, which can continue from any reply.
        var end: UInt64?
        /// It includes messages that a cursor holds beyond retention.
        var readsHeld = false
    }

    struct Requester {
        var node: NodeID
        /// The answer without its messages.
        var reply: FetchReply
        /// Nobody waits for longer: the relay has asked again, or has given up.
        var deadline: Instant
    }

    private var requesters: [Part: [Requester]] = [:]
    private(set) var count = 0

    /// Returns true if the part is not being read yet.
    mutating func join(_ part: Part, _ requester: Requester) -> Bool {
        count += 1
        requesters[part, default: []].append(requester)
        return requesters[part]?.count == 1
    }

    func isAwaited(_ part: Part, at now: Instant) -> Bool {
        requesters[part]?.contains { $0.deadline > now } ?? false
    }

    /// Ends the read, and returns those who still wait for it.
    mutating func finish(_ part: Part, at now: Instant) -> [Requester] {
        let all = requesters.removeValue(forKey: part) ?? []
        count -= all.count
        assert(requesters.isEmpty == (count == 0), "only waiting readers count against the limit")
        return all.filter { $0.deadline > now }
    }
}

extension RoomOwner {
    /// Reads a history that is no longer in memory. `reply` is the answer without its messages.
    func readLog(_ scan: LogScan, from: UInt64, limit: Int, readsHeld: Bool, _ reply: FetchReply, for node: NodeID) {
        guard histories.count < context.settings.pendingFetches else {
            var reply = reply
            reply.status = .busy
            return context.send(.fetched(reply), to: node)
        }
        let part = HistoryReads.Part(
            room: reply.room,
            epoch: reply.head.epoch,
            from: from,
            limit: limit,
            end: reply.mayBeOvertaken ? min(from + UInt64(limit), reply.head.next) : nil,
            readsHeld: readsHeld
        )
        let deadline = now + context.settings.resendAfter * 2
        if histories.join(part, HistoryReads.Requester(node: node, reply: reply, deadline: deadline)) {
            read(scan, upTo: state.applied, part)
        }
    }

    private func read(_ scan: LogScan, upTo: LogIndex, _ part: HistoryReads.Part) {
        context.read(replica, from: scan.index, upTo: min(upTo, scan.furthest), maxBytes: 512 << 10) { entries in
            self.proceed(scan, upTo: upTo, part, entries)
        }
    }

    private func proceed(_ scan: LogScan, upTo: LogIndex, _ part: HistoryReads.Part, _ entries: [Entry]?) {
        guard isServing, let entries else { return answer(part, nil) }
        var scan = scan
        do throws(DecodeError) {
            for entry in entries {
                while !scan.isComplete, entry.index == scan.index { try scan.consume(entry) }
            }
        } catch {
            return replica.fail(at: scan.index, "log read: \(error)")
        }
        if !scan.isComplete, !entries.isEmpty, scan.index <= upTo, histories.isAwaited(part, at: now) {
            return read(scan, upTo: upTo, part)
        }
        state.cache(scan)
        answer(part, entries.isEmpty && scan.publications.isEmpty ? nil : scan)
    }

    /// - Parameter scan: nil if the log could not be read.
    private func answer(_ part: HistoryReads.Part, _ scan: LogScan?) {
        let requesters = histories.finish(part, at: now)
        guard !requesters.isEmpty else { return }
        // Retention may have removed messages during the read, so the head is computed again. If the room was deleted,
        // the messages belong to its former epoch.
        let time = max(state.now, context.wall)
        let head = part.readsHeld ? state.head(of: part.room) : state.head(of: part.room, at: time)
        let publications = scan?.publications.filter { $0.offset >= head.first } ?? []
        for requester in requesters {
            var reply = requester.reply
            if let scan, head.epoch == part.epoch {
                // A plain read keeps the end that the room had when it was requested. Otherwise the reader would assume
                // that the reply covers the messages published since.
                let next = part.end == nil ? head.next : max(reply.head.next, head.first)
                reply.head = RoomHead(epoch: head.epoch, first: head.first, next: next)
                reply.publications = publications
                reply.pass(part.from, upTo: scan.reached)
            } else {
                reply.status = .busy
            }
            context.send(.fetched(reply), to: requester.node)
        }
    }
}

extension FetchReply {
    /// The owner has searched for messages from `offset` up to `end`. Those that are missing from the reply have
    /// expired, and the head tells this to the reader.
    mutating func pass(_ offset: UInt64, upTo end: UInt64) {
        let first = publications.first?.offset ?? min(end, head.next)
        // `head.first` is raised only if messages are missing at the reader's own offset.
        if first > offset { head.first = max(head.first, first) }
    }
}
