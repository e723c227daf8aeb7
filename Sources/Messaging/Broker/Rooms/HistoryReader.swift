import DequeModule
import Hubs
import PeerProtocol
import Primitives
import Rooms

/// Reads histories that are no longer in an owner's memory from its log.
///
/// Reads run in *rounds*, one at a time. A round collects the entries that several reads want and fetches them in log
/// order, so that each block is read once. A read whose messages are not in the index yet has to scan the log. It gets
/// rounds of its own, which hold up no others.
final class HistoryReader {
    private final class Read {
        let part: HistoryReads.Part
        var scan: LogScan
        /// It was answered, or has to begin again.
        var isOver = false

        init(_ part: HistoryReads.Part, _ scan: LogScan) {
            self.part = part
            self.scan = scan
        }
    }

    private final class Round {
        let reads: [Read]
        /// The entries that are still to be read, in log order.
        var wanted: Deque<(entry: LogIndex, read: Read)>
        var nextReview = Instant.zero
        /// Called with the reads that need another round.
        let completion: ([Read]) -> Void

        init(_ reads: [(read: Read, entries: [LogIndex])], completion: @escaping ([Read]) -> Void) {
            self.reads = reads.map { $0.read }
            self.completion = completion
            wanted = Deque(minimumCapacity: reads.reduce(0) { $0 + $1.entries.count })
            for (read, entries) in reads { for entry in entries { wanted.append((entry, read)) } }
            // The entries of one read are in order.
            if reads.count > 1 { wanted.sort { $0.entry < $1.entry } }
        }
    }

    /// Large rounds share more blocks, but their reads are all answered near the end. Rounds therefore grow only while
    /// they take less than this.
    private static let roundTime = Interval.milliseconds(500)
    private static let roundEntries = 64...16_384
    /// Limits the messages that the reads of a round hold.
    private static let roundBytes = 4 << 20
    private static let scansMax = 4

    /// The owner owns this.
    private unowned let owner: RoomOwner
    private var reads = HistoryReads()
    /// These go first in the next round.
    private var unfinished: Deque<Read> = []
    private var restarted: Deque<HistoryReads.Part> = []
    private var isInRound = false
    private var roundLimit = HistoryReader.roundEntries.lowerBound
    /// The parts that wait for their turn to scan the log, and the number of those that are scanning it.
    private var unindexed: Deque<HistoryReads.Part> = []
    private var scans = 0

    init(_ owner: RoomOwner) { self.owner = owner }

    private var context: ShardContext { owner.context }
    private var hasIndex: Bool { owner.withState { $0.hasIndex } }
    private var time: Timestamp { max(owner.withState { $0.now }, context.wall) }

    /// - Parameter reply: the answer without its messages.
    func read(from: UInt64, limit: Int, consumer: [UInt8], _ reply: FetchReply, for node: NodeID) {
        let request = HistoryReads.Request(node: node, token: reply.token)
        let deadline = context.now + context.settings.resendAfter * 2
        if reads.renew(request, until: deadline) { return }
        guard reads.count < context.settings.pendingFetches else { return refuse(reply, to: node) }
        let part = HistoryReads.Part(
            room: reply.room,
            epoch: reply.head.epoch,
            from: from,
            limit: limit,
            end: reply.mayBeOvertaken ? min(from + UInt64(limit), reply.head.next) : nil,
            consumer: consumer
        )
        reads.join(part, request, HistoryReads.Requester(reply: reply, deadline: deadline))
        proceed()
    }

    /// Runs a job within the shard's budget. It keeps the replica alive, even if that is removed in the meantime.
    private func perform(_ job: @escaping () -> Int) {
        context.hub.budget.perform(.replies) { [replica = owner.replica] _ in withExtendedLifetime(replica) { job() } }
    }

    // MARK: Starting rounds

    private func proceed() {
        if !unindexed.isEmpty, hasIndex {
            restarted.append(contentsOf: unindexed)
            unindexed = []
        }
        while scans < HistoryReader.scansMax, let part = unindexed.popFirst() {
            scans += 1
            perform { [self] in
                scan(plan(part))
                return 1
            }
        }
        guard !isInRound else { return }
        guard !unfinished.isEmpty || !restarted.isEmpty || reads.hasQueued else {
            return roundLimit = HistoryReader.roundEntries.lowerBound
        }
        isInRound = true
        perform { [self] in beginRound() }
    }

    /// Returns the units of work.
    private func beginRound() -> Int {
        var taken: [(read: Read, entries: [LogIndex])] = []
        var (visits, entries, bytes) = (0, 0, 0)
        while entries < roundLimit, bytes < HistoryReader.roundBytes, visits < 1024 {
            visits += 1
            var next = unfinished.popFirst()
            if next == nil {
                guard let part = restarted.popFirst() ?? reads.takeNext() else { break }
                next = plan(part)
            }
            guard let read = next else { continue }
            guard read.scan.isIndexed else {
                assert(!hasIndex, "a complete index covers every read")
                unindexed.append(read.part)
                continue
            }
            let wanted = wanted(by: read)
            taken.append((read, wanted))
            entries += wanted.count
            bytes += read.scan.expectedBytes
        }
        let round = Round(taken) { [self, began = context.now] rest in
            let limit = context.now - began < HistoryReader.roundTime ? min(entries, roundLimit) * 2 : roundLimit / 2
            roundLimit = min(max(limit, HistoryReader.roundEntries.lowerBound), HistoryReader.roundEntries.upperBound)
            unfinished.append(contentsOf: rest)
            isInRound = false
            proceed()
        }
        fetch(round)
        return visits + entries / 8
    }

    private func scan(_ read: Read?) {
        guard let read else {
            scans -= 1
            return proceed()
        }
        owner.indexer.proceed()
        fetch(Round([(read, wanted(by: read))]) { [self] rest in scan(rest.first) })
    }

    /// Finds a part in the current state, which may have changed while the part was waiting. Returns nil if it could be
    /// answered without the log.
    private func plan(_ part: HistoryReads.Part) -> Read? {
        let (time, maxBytes) = (owner.isHeld(part.room, by: part.consumer) ? 0 : time, context.settings.fetchBytes)
        guard owner.isServing, reads.isAwaited(part, at: context.now) else {
            fail(part)
            return nil
        }
        let head = head(of: part)
        let from = max(part.from, head.first)
        switch owner.withState({ $0.read(part.room, from: from, limit: part.limit, maxBytes: maxBytes, at: time) }) {
        case .log(let scan): return Read(part, scan)
        case .publications(let publications):
            answer(part, with: publications, reached: head.next)
            return nil
        }
    }

    private func wanted(by read: Read) -> [LogIndex] {
        let entries = read.scan.wanted(upTo: owner.withState { $0.applied })
        if entries.isEmpty { finish(read) }
        return entries
    }

    // MARK: Reading

    /// Reads the next entries of a round, or ends it.
    private func fetch(_ round: Round) {
        var entries: [LogIndex] = []
        entries.reserveCapacity(min(round.wanted.count, LogScan.wantedMax))
        for (entry, read) in round.wanted where entry != entries.last && !read.isOver {
            entries.append(entry)
            if entries.count == LogScan.wantedMax { break }
        }
        guard let first = entries.first else { return round.completion(round.reads.filter { !$0.isOver }) }
        context.read(owner.replica, each: entries, maxBytes: 512 << 10) { [self] found in
            guard owner.isServing, let found else {
                for read in round.reads where !read.isOver { fail(read) }
                return round.completion([])
            }
            if found.isEmpty { skip(first, in: round) }
            consume(found[...], in: round)
        }
    }

    /// The log does not have an entry. If it was dropped, its messages have expired or were moved.
    private func skip(_ missing: LogIndex, in round: Round) {
        let isDropped = missing < owner.withState { $0.logFloor }
        for (_, read) in round.wanted.prefix(while: { $0.entry <= missing }) where !read.isOver {
            if isDropped {
                restart(read)
            } else if read.scan.publications.isEmpty {
                fail(read)
            } else {
                finish(read)
            }
        }
    }

    private func consume(_ entries: ArraySlice<Entry>, in round: Round) {
        perform { [self] in
            var (rest, units) = (entries, 0)
            while let entry = rest.first, units < 1024 {
                guard let (index, read) = round.wanted.first, index <= entry.index else {
                    rest.removeFirst()
                    continue
                }
                round.wanted.removeFirst()
                pass(entry, to: read)
                // Skipping the messages of other rooms is much cheaper than copying them.
                units += 1 + WorkBudget.units(bytes: entry.data.count) / 16
            }
            guard rest.isEmpty else {
                consume(rest, in: round)
                return units
            }
            if context.now >= round.nextReview { review(round) }
            fetch(round)
            return units
        }
    }

    /// Drops the reads that nobody waits for, and the scans that the index has made unnecessary.
    private func review(_ round: Round) {
        round.nextReview = context.now + .milliseconds(50)
        for read in round.reads where !read.isOver {
            if !reads.isAwaited(read.part, at: context.now) {
                fail(read)
            } else if !read.scan.isIndexed, hasIndex {
                restart(read)
            }
        }
    }

    private func pass(_ entry: Entry, to read: Read) {
        guard !read.isOver else { return }
        do throws(DecodeError) {
            while !read.scan.isComplete, entry.index == read.scan.index { try read.scan.consume(entry) }
        } catch {
            guard read.scan.usesIndex else {
                fail(read)
                return owner.replica.fail(at: entry.index, "log read: \(error)")
            }
            // A scan without the index shows whether the fault is in the log.
            owner.withState { $0.discardIndex() }
            return restart(read)
        }
        if read.scan.isComplete { finish(read) }
    }

    // MARK: Answering

    private func restart(_ read: Read) {
        read.isOver = true
        restarted.append(read.part)
    }

    private func finish(_ read: Read) {
        guard owner.withState({ read.scan.hideLaterErasures(of: $0) }) else { return restart(read) }
        read.isOver = true
        if context.memory == .normal { owner.withState { $0.cache(read.scan) } }
        answer(read.part, with: read.scan.publications, reached: read.scan.reached)
    }

    private func fail(_ read: Read) {
        read.isOver = true
        fail(read.part)
    }

    private func fail(_ part: HistoryReads.Part) {
        for (node, reply) in reads.finish(part, at: context.now) { refuse(reply, to: node) }
    }

    private func refuse(_ reply: FetchReply, to node: NodeID) {
        var reply = reply
        // After `.notOwner`, the relay asks the next owner. It would pass `.busy` on to the client.
        reply.status = owner.isServing ? .busy : .notOwner(nil)
        context.send(.fetched(reply), to: node)
    }

    private func head(of part: HistoryReads.Part) -> RoomHead {
        let (time, isHeld) = (time, owner.isHeld(part.room, by: part.consumer))
        return owner.withState { isHeld ? $0.head(of: part.room) : $0.head(of: part.room, at: time) }
    }

    /// - Parameter reached: the log was searched up to this offset.
    private func answer(_ part: HistoryReads.Part, with publications: [Publication], reached: UInt64) {
        // Retention may have removed messages during the read, so the head is computed again. If the room was deleted,
        // the messages belong to its former epoch.
        let head = head(of: part)
        guard head.epoch == part.epoch, owner.isServing else { return fail(part) }
        let publications = owner.withState { $0.unambiguous(publications, in: part.room) }
        for (node, request) in reads.finish(part, at: context.now) {
            var reply = request
            // A plain read keeps the end that the room had when it was requested. Otherwise the reader would assume
            // that the reply covers the messages published since.
            let next = part.end == nil ? head.next : max(reply.head.next, head.first)
            reply.head = RoomHead(epoch: head.epoch, first: head.first, next: next)
            reply.publications = publications
            if publications.first?.offset ?? .max < head.first || publications.last?.offset ?? 0 >= next {
                reply.publications.removeAll { $0.offset < head.first || $0.offset >= next }
            }
            reply.pass(part.from, upTo: reached)
            context.send(.fetched(reply), to: node)
        }
    }
}
