import Primitives

/// Checks e to g: the order of messages compared with producers, real time and reads.
extension RoomCheck {
    /// e: a producer's offsets increase with (producer generation, sequence), and each sequence number is appended
    /// once.
    func checkProducers() {
        var sends: [(producer: UInt64, epoch: UInt32, sequence: UInt64, message: UInt64, record: Int)] = []
        for index in indices {
            let record = history.records[index]
            guard record.kind == .publish, record.producer != 0, record.sequence != 0 else { continue }
            guard record.outcome != .fail else { continue }
            sends.append((record.producer, record.producerGeneration, record.sequence, record.message, index))
        }
        sends.sort {
            ($0.producer, $0.epoch, $0.sequence, $0.record) < ($1.producer, $1.epoch, $1.sequence, $1.record)
        }
        var last: (producer: UInt64, epoch: UInt32, sequence: UInt64, position: Position)?
        for send in sends {
            guard let position = appendedPosition(send.message, record: send.record) else { continue }
            defer { last = (send.producer, send.epoch, send.sequence, position) }
            guard let before = last, before.producer == send.producer else { continue }
            guard before.position.epoch == position.epoch else { continue }
            if before.epoch == send.epoch, before.sequence == send.sequence {
                guard before.position.offset != position.offset else { continue }
                violate(
                    .duplicate,
                    offset: position.offset,
                    message: send.message,
                    record: send.record,
                    """
                    producer \(send.producer)'s sequence \(send.sequence) is at offsets \(before.position.offset) \
                    and \(position.offset)
                    """
                )
            } else if before.position.offset >= position.offset {
                violate(
                    .nonmonotonicSend,
                    offset: position.offset,
                    message: send.message,
                    record: send.record,
                    """
                    producer \(send.producer)'s sequence \(send.sequence) is at offset \(position.offset), \
                    its sequence \(before.sequence) at \(before.position.offset)
                    """
                )
            }
        }
    }

    /// Returns the position from the acknowledgement, or else where the message was seen. Nil if it was never seen.
    private func appendedPosition(_ message: UInt64, record: Int) -> Position? {
        let record = history.records[record]
        if record.outcome == .ok, record.offset != 0 { return position(record.epoch, record.offset) }
        return positionOf[message]
    }

    /// f: no message was acknowledged before a message with a lower offset was published.
    func checkRealTime() {
        var latestInvocation = Instant.zero
        var latestMessage: UInt64 = 0
        for (position, message) in positionsInOrder() {
            guard let slot = publishedIndex[message] else { continue }
            let publish = published[slot]
            if publish.isAcknowledged, publish.acknowledged < latestInvocation {
                violate(
                    .realTimeOrder,
                    offset: position.offset,
                    message: message,
                    record: publish.record,
                    """
                    message \(message) at offset \(position.offset) was acknowledged before message \(latestMessage), \
                    which precedes it, was published
                    """
                )
            }
            if publish.invoked > latestInvocation {
                latestInvocation = publish.invoked
                latestMessage = message
            }
        }
    }

    /// Returns the known positions of the final epoch, sorted by offset. If a message has two offsets, the one that was
    /// seen first is used.
    func positionsInOrder() -> [(position: Position, message: UInt64)] {
        positions
            .filter { $0.position.epoch == finalEpoch && positionOf[$0.message] == $0.position }
            .sorted { $0.position.offset < $1.position.offset }
    }

    /// g: highest offset acknowledged before the read began <= result <= highest offset published before it ended.
    func checkReads() {
        var reads: [Int] = []
        for index in indices {
            let record = history.records[index]
            guard record.kind == .read, record.outcome == .ok else { continue }
            guard position(record.epoch, 0).epoch == finalEpoch else { continue }
            reads.append(index)
        }
        guard !reads.isEmpty else { return }
        var acknowledged = OffsetTimeline()
        var invoked = OffsetTimeline()
        for (position, message) in positionsInOrder() {
            guard let slot = publishedIndex[message] else { continue }
            if published[slot].isAcknowledged {
                acknowledged.add(published[slot].acknowledged, position.offset)
            }
            invoked.add(published[slot].invoked, position.offset)
        }
        acknowledged.close()
        invoked.close()
        for index in reads {
            let read = history.records[index]
            let least = acknowledged.maximum(before: read.invoked)
            let most = invoked.maximum(before: read.returned)
            if read.offset < least {
                violate(
                    .staleRead,
                    offset: read.offset,
                    record: index,
                    "a read returned \(read.offset) after offset \(least) had been acknowledged"
                )
            }
            // Trimmed messages may be unknown here, so the floor is always allowed as a result.
            if options.publishersAreRecorded, read.offset > max(most, floor) {
                violate(
                    .futureRead,
                    offset: read.offset,
                    record: index,
                    "a read returned \(read.offset) when offset \(most) was the highest one published"
                )
            }
        }
    }
}

/// Offsets, each with the time at which it takes effect. Returns the highest one before a given time in O(log n).
struct OffsetTimeline {
    private var points: [(time: Instant, offset: UInt64)] = []

    mutating func add(_ time: Instant, _ offset: UInt64) { points.append((time, offset)) }

    /// Sorts the points by time, and replaces each offset with the highest one so far.
    mutating func close() {
        points.sort { ($0.time, $0.offset) < ($1.time, $1.offset) }
        var highest: UInt64 = 0
        for index in points.indices {
            highest = max(highest, points[index].offset)
            points[index].offset = highest
        }
    }

    /// Returns the highest offset before `time`, or 0 if there is none.
    func maximum(before time: Instant) -> UInt64 {
        var low = 0
        var high = points.count
        while low < high {
            let middle = (low + high) / 2
            if points[middle].time < time { low = middle + 1 } else { high = middle }
        }
        return low == 0 ? 0 : points[low - 1].offset
    }
}
