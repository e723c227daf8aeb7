import ClusterConfiguration
import EventLoops
import LogStorage
import Primitives
import Rooms

/// The rooms that get dead letters.
package struct DeadLetterRooms: Sendable {
    private static let webhookPrefix = "$webhook:"

    let configured: Set<RoomName>

    package init(_ configuration: ClusterConfiguration) {
        var names: [String] = configuration.namespaces.map { $0.deadLetterRoom }.filter { !$0.isEmpty }
        for webhook in configuration.allWebhooks { names.append(DeadLetterRooms.webhookPrefix + webhook.name) }
        configured = Set(names.map { (name: String) -> RoomName in RoomName(name) })
    }

    /// Also true for the rooms of former webhooks.
    package func contains(_ room: RoomName) -> Bool {
        configured.contains(room) || room.bytes.starts(with: DeadLetterRooms.webhookPrefix.utf8)
    }
}

/// Searches a copy of a partition's state and its log for what an erasure's command cannot name: the dead letters with
/// copies of its messages, and the messages of a user.
struct ErasureSearch: Sendable {
    /// A page ends after about this time, or with this many messages.
    private static let pageTime = Interval.milliseconds(500)
    private static let pageSize = 4096

    private let record: ErasureRecord
    private let node: any BackupHost
    private let letterRooms: DeadLetterRooms

    init(_ record: ErasureRecord, node: any BackupHost) {
        self.record = record
        self.node = node
        letterRooms = DeadLetterRooms(node.configuration)
    }

    private func hasLetters(_ room: RoomName) -> Bool { letterRooms.contains(room) }

    /// Returns nil if the log cannot be read.
    ///
    /// - Parameter cursor: `next` of the page before, or empty.
    func page(of state: inout PartitionState, after cursor: String) async -> ErasureAnswer? {
        let parts: [Substring] = cursor.split(separator: "-")
        let name: [UInt8] = parts.count == 2 ? Hex.decode(Array(parts[0].utf8)) ?? [] : []
        let first = (room: RoomName(name), offset: parts.count == 2 ? UInt64(parts[1]) ?? 0 : 0)
        let rooms = state.roomNames.filter { (record.isOfUser || hasLetters($0)) && !RoomName.precedes($0, first.room) }
        let deadline = MonotonicClock.now() + ErasureSearch.pageTime
        var (answer, count) = (ErasureAnswer(), 0)
        for (row, room) in rooms.sorted(by: RoomName.precedes).enumerated() {
            let hex = Hex.text(Array(room.bytes))
            if row > 0, count >= ErasureSearch.pageSize || MonotonicClock.now() >= deadline {
                answer.next = "\(hex)-0"
                break
            }
            let from: UInt64 = room == first.room ? first.offset : 0
            guard let found = await search(room, from: from, in: &state, until: deadline) else { return nil }
            count += found.offsets.count
            if !found.offsets.isEmpty {
                answer.findings.append(
                    ErasureAnswer.Finding(room: hex, offsets: found.offsets, areDeadLetters: hasLetters(room))
                )
            }
            if found.reached < state.head(of: room).next {
                answer.next = "\(hex)-\(found.reached)"
                break
            }
        }
        return answer
    }

    /// Returns the offsets of the messages that the publications in `from..<reached` belong to, if they match.
    private func search(_ room: RoomName, from: UInt64, in state: inout PartitionState, until deadline: Instant) async
        -> (offsets: [UInt64], reached: UInt64)?
    {
        // Other erasures name their messages themselves.
        let erased = ErasureFilter(record.isOfUser ? [record] : []).messages(of: room, in: state)
        let (isLetterRoom, end) = (hasLetters(room), state.head(of: room).next)
        func matches(_ publication: Publication) -> Bool {
            if erased.covers(publication) { return true }
            guard isLetterRoom, let letter = try? MessageBody(decoding: publication.body) else { return false }
            return record.covers(letter: letter.payload)
        }
        var hits: [(at: UInt64, message: UInt64)] = []
        var reached = from
        repeat {
            guard let page = await read(room, from: reached, in: state) else { return nil }
            for publication in page where matches(publication) {
                hits.append((publication.offset, publication.messageOffset))
            }
            reached = page.last.map { $0.offset + 1 } ?? end
        } while reached < end && hits.count < ErasureSearch.pageSize && MonotonicClock.now() < deadline
        for kept in state.keptMessages(of: room) where kept.offset >= from && kept.offset < reached && matches(kept) {
            hits.append((kept.offset, kept.offset))
        }
        hits.sort { $0.at < $1.at }
        if hits.count > ErasureSearch.pageSize { reached = hits[ErasureSearch.pageSize].at }
        var offsets: Set<UInt64> = []
        for hit in hits where hit.at < reached { offsets.insert(hit.message) }
        return (offsets.sorted(), reached)
    }

    /// Returns the next retained messages, including those that have expired and are held for a consumer.
    private func read(_ room: RoomName, from: UInt64, in state: PartitionState) async -> [Publication]? {
        var scan: LogScan
        switch state.read(room, from: max(1, from), limit: 1024, maxBytes: 1 << 20) {
        case .publications(let publications): return publications
        case .log(let begun): scan = begun
        }
        let group = GroupID(partition: state.partition)
        while !scan.isComplete {
            let wanted = scan.wanted(upTo: state.applied)
            let entries = await withCheckedContinuation { (continuation: CheckedContinuation<[Entry], Never>) in
                node.writer.read(group: group, each: wanted, maxBytes: 1 << 20) { result in
                    continuation.resume(returning: (try? result.get()) ?? [])
                }
            }
            guard !entries.isEmpty else { return nil }
            for entry in entries {
                while !scan.isComplete, entry.index == scan.index {
                    do { try scan.consume(entry) } catch { return nil }
                }
            }
        }
        return scan.publications
    }
}
