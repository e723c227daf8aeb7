import Hubs
import Primitives
import RESP
import Rooms

/// Decides when to send which XREAD.
protocol StreamTail: AnyObject {
    /// The room has subscribers, and may have entries that they have not received.
    func read(_ room: StreamRoom)
    func forget(_ room: StreamRoom)
    /// Handles activity on a shard channel. Returns false if it does not belong to a stream.
    func onSignal(_ channel: [UInt8]) -> Bool
    /// Called after the reply's entries have been delivered.
    func onReply(reader index: Int, _ value: RESPValue, entryCount: Int)
    func tick()
    func onLinkLost()
}

/// Tails the streams that have subscribers on this node, and delivers their entries to the hubs.
final class StreamReaders {
    /// The hubs that subscribe to one room.
    struct Subscribers {
        /// Hubs that know the room's position and receive its messages.
        fileprivate var live: [Int] = []
        /// Hubs that are waiting for the room's position.
        fileprivate var waiting: [Int] = []
        /// The next offset to deliver. It only advances while the room is being read.
        fileprivate(set) var next: UInt64 = 0

        var all: [Int] { live + waiting }
        var hasLiveHubs: Bool { !live.isEmpty }
        var isEmpty: Bool { live.isEmpty && waiting.isEmpty }
    }

    private let context: BackplaneContext
    private let rooms: StreamRegistry
    private let tail: any StreamTail

    init(_ context: BackplaneContext, rooms: StreamRegistry, tail: any StreamTail) {
        self.context = context
        self.rooms = rooms
        self.tail = tail
    }

    // MARK: Subscribers

    func register(hub: Int, for name: RoomName) {
        // If there are too many rooms, the hub gets no reply and times out.
        guard let room = rooms.findOrAdd(name) else { return }
        guard !room.subscribers.live.contains(hub), !room.subscribers.waiting.contains(hub) else { return }
        room.subscribers.waiting.append(hub)
        // Without Redis, a new subscriber starts at the last position that this node has read. Reading resumes from
        // there later.
        if room.isBeingRead || (context.link.isFallback && room.epoch > 0 && room.subscribers.next > 0) {
            admitWaitingHubs(to: room, first: room.subscribers.next)
        } else {
            rooms.open(room)
        }
    }

    func unregister(hub: Int, from name: RoomName) {
        guard let room = rooms[name] else { return }
        room.subscribers.live.removeAll { $0 == hub }
        room.subscribers.waiting.removeAll { $0 == hub }
        room.lastUsed = context.now
        if !room.subscribers.hasLiveHubs { tail.forget(room) }
    }

    /// Starts or resumes delivery from a stream that has just been opened, and was last seen in `lastEpoch`.
    func onOpened(_ room: StreamRoom, _ stream: StreamHead, lastEpoch: UInt64) {
        let head = stream.head
        if room.subscribers.hasLiveHubs {
            if lastEpoch == head.epoch {
                resume(room, head: head)
            } else {
                reset(room, stream.lineage.change(from: lastEpoch, lastOffset: head.next - 1))
            }
        }
        if !room.subscribers.waiting.isEmpty {
            if !room.subscribers.hasLiveHubs { room.subscribers.next = head.next }
            admitWaitingHubs(to: room, first: min(head.first, room.subscribers.next))
        }
    }

    /// Messages may have been trimmed while this node could not read. The hubs learn of such a gap from `next`.
    private func resume(_ room: StreamRoom, head: RoomHead) {
        let next = max(room.subscribers.next, min(head.first, head.next))
        room.subscribers.next = next
        for hub in room.subscribers.live { context.notify(hub, .resumed(room.name, epoch: room.epoch, next: next)) }
        tail.read(room)
    }

    /// The epoch has changed, so an old offset may now belong to a message that the subscriber has not seen.
    private func reset(_ room: StreamRoom, _ change: EpochChange) {
        context.counters.resets += 1
        context.emit(.roomReset(room.name.description))
        for hub in room.subscribers.live { context.notify(hub, .roomReset(room.name, change)) }
        room.subscribers.live.removeAll()
        tail.forget(room)
    }

    private func admitWaitingHubs(to room: StreamRoom, first: UInt64) {
        let head = RoomHead(epoch: room.epoch, first: first, next: room.subscribers.next)
        let former = room.lineage?.former ?? []
        for hub in room.subscribers.waiting {
            context.notify(hub, .registered(room.name, head: head, live: true, former: former))
            room.subscribers.live.append(hub)
        }
        room.subscribers.waiting.removeAll()
        tail.read(room)
    }

    // MARK: Reading

    /// Handles the reply to an XREAD: a map of keys to entries in RESP3, an array of pairs in RESP2, or null if there
    /// were no entries.
    func onReply(reader index: Int, _ value: RESPValue) {
        var parts = value.elements ?? []
        if case .array = value { parts = parts.flatMap { $0.elements ?? [] } }
        var entryCount = 0
        for row in stride(from: 1, to: parts.count, by: 2) {
            deliver(key: parts[row - 1], entries: parts[row])
            entryCount += parts[row].elements?.count ?? 0
        }
        tail.onReply(reader: index, value, entryCount: entryCount)
    }

    private func deliver(key: RESPValue, entries: RESPValue) {
        guard let name = key.bytes.flatMap({ context.names.room(ofStream: $0) }), let room = rooms[name],
            room.isBeingRead
        else { return }
        var publications: [Publication] = []
        for entry in (entries.elements ?? []).lazy.compactMap(StreamEntry.init) {
            guard entry.id.milliseconds == room.epoch else {
                // A new epoch started while the stream was being read.
                rooms.reopen(room)
                break
            }
            if entry.publication.offset >= room.subscribers.next { publications.append(entry.publication) }
        }
        guard let last = publications.last else { return }
        room.subscribers.next = last.offset + 1
        room.observe(offset: last.offset)
        context.counters.read += UInt64(publications.count)
        context.counters.broadcasts += UInt64(publications.count)
        for hub in room.subscribers.live {
            context.notify(hub, .publications(room.name, epoch: room.epoch, publications))
        }
    }
}
