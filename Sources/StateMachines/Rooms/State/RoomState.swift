import Primitives

extension PartitionState {
    /// The policy of a namespace, which all its rooms in the partition refer to.
    final class SharedPolicy: Sendable {
        let value: NamespacePolicy

        init(_ value: NamespacePolicy) { self.value = value }
    }

    /// One room of a partition, without its name (`RoomDirectory`).
    ///
    /// An application may have a room for each user, so a room with one message allocates nothing, and the order of the
    /// fields leaves no padding. The queries that every message needs are inlined, because a call would copy the room.
    struct Room: Sendable {
        /// What most rooms lack.
        fileprivate struct Extras: SparseValue, Sendable {
            @Sparse var producers: ProducerRegistry
            @Sparse var stream: StreamState?
            var cursors = RoomCursors()
            @Sparse var version: MessageVersion?

            static var blank: Extras { Extras() }
            var isBlank: Bool { _producers.isBlank && _stream.isBlank && cursors.count == 0 && _version.isBlank }
        }

        var epoch: UInt64
        /// The first retained offset, or `next` if there is none.
        var first: UInt64 = 1
        /// The offset of the next message.
        var next: UInt64 = 1
        var bytes: UInt64 = 0
        var lastTime: Timestamp = 0
        /// Sorted by offset. Moved runs come first.
        var anchors = Anchors()
        var hasTable = false
        private let nameLength: UInt16
        /// The entries of the newest messages, up to `next`. For moved runs, the anchors name the entry.
        var index = MessageIndex()
        var lineage = EpochLineage()
        /// The user whose limit the room counts against, if there was a limit.
        var creator = UserKey.unknown
        var sharedPolicy: SharedPolicy
        @Sparse private var extras: Extras

        init(name: RoomName, epoch: UInt64, policy: SharedPolicy) {
            nameLength = UInt16(name.count)
            self.epoch = epoch
            sharedPolicy = policy
        }

        /// What a free slot reads as.
        static let free = Room(name: RoomName([UInt8]()), epoch: 0, policy: SharedPolicy(NamespacePolicy()))

        @inline(__always) var policy: NamespacePolicy { _read { yield sharedPolicy.value } }

        var producers: ProducerRegistry {
            @inline(__always) get { extras.producers }
            _modify { yield &extras.producers }
        }

        var cursors: RoomCursors {
            @inline(__always) get { extras.cursors }
            _modify { yield &extras.cursors }
        }

        /// That of the last message that had one.
        var version: MessageVersion? {
            get { $extras?.version }
            set { extras.version = newValue }
        }

        /// Nil unless the room was written through the Durable Streams protocol.
        var stream: StreamState? {
            @inline(__always) get { $extras?.stream }
            _modify { yield &extras.stream }
        }

        /// What a message takes in the log besides its body, roughly.
        @inline(__always) var overheadPerMessage: Int { Int(nameLength) + 48 }

        /// Whether only subscribers would notice if the room were deleted.
        @inline(__always) var isEmpty: Bool {
            first == next && !hasTable && (_extras.isBlank || producers.isEmpty && stream?.keepsRoom != true)
        }

        /// Whether a publish without options only has to be appended.
        @inline(__always) var takesPlainPublishes: Bool {
            guard case nil = policy.edits else { return false }
            return _extras.isBlank || stream == nil
        }

        var streamExpiry: Timestamp { stream?.nextExpiry(next: next, hasMessages: first < next) ?? .max }

        /// The caller removes the messages.
        mutating func deleteStream() {
            stream = StreamState(deletedAt: next)
            producers = ProducerRegistry()
        }

        mutating func expireStream(now: Timestamp) {
            guard streamExpiry <= now else { return }
            guard stream?.hasExpired(next: next, at: now) == true else { return stream = nil }
            deleteStream()
            skip(to: next)
        }

        /// The first log entry that the room needs, or nil.
        var logStart: LogIndex? {
            guard let first = anchors.first, first.isMoved else { return anchors.first?.index }
            return anchors.reduce(first.index) { min($0, $1.index) }
        }

        /// The anchor of the first run that was not moved.
        var firstInPlace: Anchor? {
            let row = anchors.firstSorted { !$0.isMoved }
            return row < anchors.count ? anchors[row] : nil
        }

        func hasAnchor(at offset: UInt64) -> Bool {
            let row = anchors.firstSorted { $0.offset >= offset }
            return row < anchors.count && anchors[row].offset == offset
        }

        /// The offset of the first message in `index`.
        var firstIndexed: UInt64 { next - UInt64(index.count) }

        var isIndexed: Bool { firstInPlace.map { $0.offset >= firstIndexed } ?? true }

        mutating func trimIndex() {
            let needed = next - (firstInPlace?.offset ?? next)
            index.keepLast(Int(needed))
        }

        /// Approximate size of the retained messages in the log.
        @inline(__always) var retainedBytes: Int { anchors.first.map(size(from:)) ?? 0 }

        @inline(__always)
        private func size(from anchor: Anchor) -> Int {
            Int(bytes - anchor.bytesBefore) + Int(next - anchor.offset) * overheadPerMessage
        }

        /// Messages with an earlier timestamp have expired at `time`.
        func horizon(at time: Timestamp) -> Timestamp {
            policy.retentionMilliseconds == 0 ? 0 : time - min(time, policy.retentionMilliseconds)
        }

        /// The first offset that has not expired at `time`, even if no entry has removed the earlier ones yet. For
        /// retention by time, it is rounded down to the start of a run, and readers skip the other expired messages.
        @inline(__always)
        func firstUnexpired(at time: Timestamp) -> UInt64 {
            let horizon = horizon(at: time)
            if isHeld { return firstRetained(at: time) }
            if lastTime < horizon { return next }
            var offset = first
            for anchor in anchors {
                guard anchor.timestamp < horizon else { break }
                offset = max(offset, anchor.offset)
            }
            return offset
        }

        /// When something in this room expires next, or `.max` for never.
        func nextExpiry(_ limits: RoomLimits) -> Timestamp {
            var due = min(nextTrim, streamExpiry, producers.isEmpty ? .max : producers.nextExpiry(limits))
            for holder in cursors.holders { due = min(due, holder.lastTime.later(by: PartitionState.cursorIdle)) }
            return due
        }

        /// When retention by time next removes messages, or `.max` for never.
        var nextTrim: Timestamp {
            guard policy.retentionMilliseconds > 0, first < firstHeld else { return .max }
            let oldest = anchors.count > 1 ? min(anchors[1].timestamp, lastTime) : lastTime
            return oldest.later(by: policy.retentionMilliseconds)
        }

        /// What the partition has to note after a room has got a message.
        struct Appended {
            var position: Position
            /// By how much `retainedBytes` has changed, and how much of that is the message itself.
            var growth: Int
            var addedBytes: Int
            var hasNewLogStart: Bool
            var isEmpty: Bool
            /// The room also folds or counts its messages.
            var keepsMore: Bool
            /// When the message makes something expire at the latest, or `.max` for never.
            var due: Timestamp
        }

        /// Appends a message. If `isTimed` is true, runs also cover a limited time, so that expired messages can be
        /// separated from others.
        @inline(__always)
        mutating func append(
            bodyLength: Int,
            index: LogIndex,
            ordinal: UInt32,
            now: Timestamp,
            isTimed: Bool
        ) -> Appended {
            let (offset, retained, start, last) = (next, retainedBytes, anchors.first?.offset, anchors.last)
            if beginsRun(offset, now, after: last, isTimed: isTimed) || last?.isMoved == true {
                anchors.append(
                    Anchor(offset: offset, timestamp: now, bytesBefore: bytes, index: index, ordinal: ordinal)
                )
            }
            self.index.append(index)
            next = offset + 1
            bytes += UInt64(bodyLength)
            lastTime = now
            trim(now: now)
            let retention = policy.retentionMilliseconds
            let expiry = retention > 0 ? now.later(by: retention) : .max
            return Appended(
                position: Position(epoch: epoch, offset: offset),
                growth: retainedBytes - retained,
                addedBytes: bodyLength + overheadPerMessage,
                hasNewLogStart: anchors.first?.offset != start,
                isEmpty: isEmpty,
                keepsMore: policy.edits != nil || policy.keepsReadMarkers,
                // Once a consumer's backlog reaches its limit, its oldest messages are subject to retention again.
                due: isHeld ? min(expiry, nextTrim) : expiry
            )
        }

        /// Appends messages that already have offsets and timestamps, and are stored in the log like a moved run.
        mutating func append(run publications: [Publication], index: LogIndex, ordinal: UInt32) {
            let run = MovedRoom.Run(bytesBefore: bytes, publications: publications)
            for anchor in runAnchors(of: run, index: index, ordinal: ordinal) { anchors.append(anchor) }
            for publication in publications {
                bytes += UInt64(publication.body.count)
                lastTime = max(lastTime, publication.timestamp)
            }
            next += UInt64(publications.count)
            self.index = MessageIndex()
        }

        /// Drops all messages. The next one has this offset.
        mutating func skip(to offset: UInt64) {
            anchors = Anchors()
            index = MessageIndex()
            first = offset
            next = offset
        }

        private func runAnchors(of run: MovedRoom.Run, index: LogIndex, ordinal: UInt32) -> [Anchor] {
            var rows: [Anchor] = []
            var before = run.bytesBefore
            for publication in run.publications {
                if beginsRun(publication.offset, publication.timestamp, after: rows.last, isTimed: true) {
                    rows.append(
                        Anchor(
                            offset: publication.offset,
                            timestamp: publication.timestamp,
                            bytesBefore: before,
                            index: index,
                            ordinal: ordinal,
                            isMoved: true
                        )
                    )
                }
                before += UInt64(publication.body.count)
            }
            return rows
        }

        @inline(__always)
        private func beginsRun(_ offset: UInt64, _ time: Timestamp, after anchor: Anchor?, isTimed: Bool) -> Bool {
            guard let anchor else { return true }
            if offset >= anchor.offset + PartitionState.anchorInterval { return true }
            guard isTimed, policy.retentionMilliseconds > 0, time > anchor.timestamp else { return false }
            return time - anchor.timestamp >= policy.retentionMilliseconds / PartitionState.anchorsPerRetention
        }

        /// Applies retention, except to messages that a cursor holds.
        @inline(__always)
        mutating func trim(now: Timestamp) {
            let retained = firstRetained(at: now)
            let floor = retained > first && isHeld ? min(retained, firstHeld) : retained
            guard floor > first else { return }
            assert(floor <= next, "retention only removes messages that exist")
            first = floor
            dropAnchors()
        }

        /// The first offset that the policy retains. This is exact for a limit by count, while limits by time and size
        /// remove whole runs.
        @inline(__always)
        func firstRetained(at now: Timestamp) -> UInt64 {
            let count = policy.retentionCount
            let size = policy.retentionBytes
            let time = policy.retentionMilliseconds
            if time > 0, lastTime + time < now { return next }
            let floor = count > 0 && next > count ? max(first, next - count) : first
            let run = lastLaterRun {
                size > 0 && bytes - $0.bytesBefore >= size || time > 0 && $0.timestamp + time < now
            }
            return max(floor, run?.offset ?? 0)
        }

        /// Returns the last of the consecutive runs after the first one for which `isPassed` is true.
        @inline(__always)
        private func lastLaterRun(where isPassed: (Anchor) -> Bool) -> Anchor? {
            guard anchors.count > 1, isPassed(anchors[1]) else { return nil }
            var low = 1
            var high = anchors.count
            while high - low > 1 {
                // Only a held room has enough runs beyond its retention to make a binary search worthwhile.
                let probe = isHeld ? (low + high) / 2 : low + 1
                if isPassed(anchors[probe]) { low = probe } else { high = probe }
            }
            return anchors[low]
        }

        /// Whether a cursor may keep messages beyond retention. Only its own consumer reads those.
        @inline(__always) var isHeld: Bool { !_extras.isBlank && cursors.hasHolders }

        /// The first offset that a cursor holds within its backlog limit, or `next`.
        private var firstHeld: UInt64 {
            cursors.holders.reduce(next) { floor, holder in
                let run = lastLaterRun { size(from: $0) >= holder.details.backlogLimit }
                return min(floor, max(holder.offset + 1, run?.offset ?? 0))
            }
        }

        func backlog(after cursor: UInt64, at now: Timestamp) -> ConsumerBacklog {
            let start = max(cursor + 1, first)
            guard start < next, let run = lastLaterRun(where: { $0.offset <= start }) ?? anchors.first else {
                return ConsumerBacklog()
            }
            return ConsumerBacklog(
                messages: next - start,
                bytes: UInt64(size(from: run)) / (next - run.offset) * (next - start),
                exceedsRetention: start < firstRetained(at: now)
            )
        }

        private mutating func dropAnchors() {
            let count = anchors.count
            while anchors.count > 1, anchors[1].offset <= first { anchors.removeFirst() }
            if first == next { anchors = Anchors() }
            assert(anchors.first?.offset ?? next <= first, "every retained message can be found from an anchor")
            if anchors.count < count { trimIndex() }
        }

        /// Replaces everything that the room had below entry `upTo` by the runs in entry `index`. Their positions there
        /// begin with `ordinal`.
        mutating func move(
            _ moved: MovedRoom,
            to index: LogIndex,
            ordinal: UInt32,
            upTo: LogIndex,
            clock: Timestamp
        ) {
            guard
                moved.runs.allSatisfy({ $0.publications.last!.offset < next && $0.bytesBefore <= bytes }),
                moved.rest.map({ $0.bytesBefore <= bytes }) ?? true
            else { return assertionFailure("a move contains messages that the room never had") }
            var rows = anchors.filter { $0.index >= upTo }
            for (number, run) in moved.runs.enumerated() {
                rows += runAnchors(of: run, index: index, ordinal: ordinal + UInt32(number))
            }
            if let rest = moved.rest, rest.offset < next, !rows.contains(where: { $0.offset == rest.offset }) {
                rows.append(
                    Anchor(
                        offset: rest.offset,
                        timestamp: clock,
                        bytesBefore: rest.bytesBefore,
                        index: upTo,
                        ordinal: 0
                    )
                )
            }
            anchors = Anchors()
            for anchor in rows.sorted(by: { $0.offset < $1.offset }) { anchors.append(anchor) }
            // Messages that were not moved have expired.
            first = max(first, anchors.first?.offset ?? next)
            dropAnchors()
            trimIndex()
            assert(zip(anchors, anchors.dropFirst()).allSatisfy { $0.isMoved || !$1.isMoved }, "moved runs come first")
        }
    }
}
